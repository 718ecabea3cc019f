package jobs_test

import (
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// submitAs submits n jobs of a user, whose path is the user's name.
func submitAs(s *fixture.Stage, name string, n int) {
	for range n {
		s.Submit(fixture.User(name), fixture.To(s.Target.URL("/"+name)))
	}
}

// rateOf returns the requests a second that the target gets from each user in the coming span.
func rateOf(s *fixture.Stage, span time.Duration) map[string]float64 {
	before := len(s.Target.Requests())
	time.Sleep(span)
	rates := map[string]float64{}
	for _, r := range s.Target.Requests()[before:] {
		rates[strings.TrimPrefix(r.Path, "/")] += 1 / span.Seconds()
	}
	return rates
}

func tenantHints(c *node.Config) { c.Targets.Default.TenantHints = true }

func TestHintPacesTheTenantThatReceivedIt(t *testing.T) {
	for name, tt := range map[string]struct {
		accountQueue string
		config       func(*node.Config)
		fast, slow   float64
	}{
		"asked for by the target":   {"enabled", fixture.Takes(100, 10), 20, 2},
		"hint_scope":                {"", tenantHints, 20, 2},
		"within the configured sum": {"enabled", fixture.Takes(12, 10), 10, 2},
		"neither":                   {"", fixture.Takes(100, 10), 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
					rps := map[string]string{"/fast": "20", "/slow": "2"}[r.Path]
					return nodetest.Status(200).With("X-Aqueduct-Rps", rps).With("X-Aqueduct-Account-Queue", tt.accountQueue)
				})
				submitAs(s, "slow", 30)
				submitAs(s, "fast", 230)
				time.Sleep(time.Second)
				if got := rateOf(s, 10*time.Second); math.Abs(got["fast"]/tt.fast-1) > 0.15 || math.Abs(got["slow"]/tt.slow-1) > 0.15 {
					t.Errorf("got %v, want %v and %v requests a second", got, tt.fast, tt.slow)
				}
			}, fixture.Takes(100, 10), tt.config)
		})
	}
}

func TestConcurrencyHintLimitsTheTenantThatReceivedIt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			return nodetest.Status(200).With("X-Aqueduct-Max-Concurrent", map[string]string{"/wide": "4", "/narrow": "1"}[r.Path]).Late(time.Second)
		})
		submitAs(s, "narrow", 30)
		submitAs(s, "wide", 70)
		time.Sleep(2500 * time.Millisecond)
		if got := rateOf(s, 10*time.Second); math.Round(got["wide"]) != 4 || math.Round(got["narrow"]) != 1 {
			t.Errorf("got %v, want 4 and 1 requests a second", got)
		}
	}, fixture.Takes(100, 10), tenantHints)
}

func TestTenantsHintAppliesToItsDirectAttempts(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("ok").With("X-Aqueduct-Rps", "0.5"))
		took := func(user, key string) time.Duration {
			start := time.Now()
			body := `{"user_id":"` + user + `","idempotent_key":"` + key + `","method":"GET","url":"` + s.Target.URL("/") + `"}`
			if status, _, text := s.Send(http.MethodPost, "/proxy", strings.NewReader(body), nil); status != 200 {
				t.Fatalf("got %d %s", status, text)
			}
			return time.Since(start)
		}
		if first, other, second := took("a", "1"), took("b", "1"), took("a", "2"); first+other > 0 || second < 1900*time.Millisecond {
			t.Errorf("the requests took %v, %v for another user, and %v", first, other, second)
		}
	}, fixture.Takes(100, 10), tenantHints)
}

func TestTenantsHintCoversAllItsModelsOnARoute(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).With("X-Aqueduct-Rps", "2").With("X-Aqueduct-Account-Queue", "enabled"))
		s.AskModel("a").Want(t, 200, "")
		calls := slices.Concat(s.Burst(15, "a"), s.Burst(15, "b"), s.Burst(15, "c"))
		if got := rateOf(s, 10*time.Second)["v1/chat"]; math.Round(got) != 2 {
			t.Errorf("got %v requests a second, want 2", got)
		}
		fixture.WantAll(t, calls, 200, "", time.Minute)
	}, fixture.DefaultRoute)
}

func TestSlowStartAppliesToEachNewTenant(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).With("X-Aqueduct-Slow-Start", "true"))
		submitAs(s, "old", 150)
		time.Sleep(time.Second)
		submitAs(s, "new", 100)
		if got := rateOf(s, 10*time.Second); got["new"] > 0.7 || got["old"] < 9 {
			t.Errorf("got %v, want a slow start of the new tenant alone", got)
		}
		time.Sleep(2 * time.Minute)
		submitAs(s, "new", 30)
		if got := rateOf(s, 2*time.Second); got["new"] < 9 {
			t.Errorf("got %v after a short pause, want the full rate", got)
		}
		for range 6 {
			time.Sleep(time.Minute)
			submitAs(s, "old", 1)
		}
		submitAs(s, "new", 30)
		if got := rateOf(s, 10*time.Second); got["new"] > 0.7 {
			t.Errorf("got %v after an idle period, want another slow start", got)
		}
	}, fixture.Takes(10, 10))
}
