package nodetest_test

import (
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// submitAs submits n jobs of a user, whose path is the user's name.
func (s *stage) submitAs(name string, n int) {
	for range n {
		s.submit(user(name), to(s.target.URL("/"+name)))
	}
}

// rateOf returns the requests a second that the target gets from each user in the coming span.
func (s *stage) rateOf(span time.Duration) map[string]float64 {
	before := len(s.target.Requests())
	time.Sleep(span)
	rates := map[string]float64{}
	for _, r := range s.target.Requests()[before:] {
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
		"asked for by the target":   {"enabled", takes(100, 10), 20, 2},
		"hint_scope":                {"", tenantHints, 20, 2},
		"within the configured sum": {"enabled", takes(12, 10), 10, 2},
		"neither":                   {"", takes(100, 10), 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.target.Answer(func(r nodetest.Request) nodetest.Reply {
					rps := map[string]string{"/fast": "20", "/slow": "2"}[r.Path]
					return nodetest.Status(200).With("X-Aqueduct-Rps", rps).With("X-Aqueduct-Account-Queue", tt.accountQueue)
				})
				s.submitAs("slow", 30)
				s.submitAs("fast", 230)
				time.Sleep(time.Second)
				if got := s.rateOf(10 * time.Second); math.Abs(got["fast"]/tt.fast-1) > 0.15 || math.Abs(got["slow"]/tt.slow-1) > 0.15 {
					t.Errorf("got %v, want %v and %v requests a second", got, tt.fast, tt.slow)
				}
			}, takes(100, 10), tt.config)
		})
	}
}

func TestConcurrencyHintLimitsTheTenantThatReceivedIt(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(r nodetest.Request) nodetest.Reply {
			return nodetest.Status(200).With("X-Aqueduct-Max-Concurrent", map[string]string{"/wide": "4", "/narrow": "1"}[r.Path]).Late(time.Second)
		})
		s.submitAs("narrow", 30)
		s.submitAs("wide", 70)
		time.Sleep(2500 * time.Millisecond)
		if got := s.rateOf(10 * time.Second); math.Round(got["wide"]) != 4 || math.Round(got["narrow"]) != 1 {
			t.Errorf("got %v, want 4 and 1 requests a second", got)
		}
	}, takes(100, 10), tenantHints)
}

func TestTenantsHintAppliesToItsDirectAttempts(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("ok").With("X-Aqueduct-Rps", "0.5"))
		took := func(user, key string) time.Duration {
			start := time.Now()
			body := `{"user_id":"` + user + `","idempotent_key":"` + key + `","method":"GET","url":"` + s.target.URL("/") + `"}`
			if status, _, text := s.send(http.MethodPost, "/proxy", strings.NewReader(body), nil); status != 200 {
				t.Fatalf("got %d %s", status, text)
			}
			return time.Since(start)
		}
		if first, other, second := took("a", "1"), took("b", "1"), took("a", "2"); first+other > 0 || second < 1900*time.Millisecond {
			t.Errorf("the requests took %v, %v for another user, and %v", first, other, second)
		}
	}, takes(100, 10), tenantHints)
}

func TestTenantsHintCoversAllItsModelsOnARoute(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(200).With("X-Aqueduct-Rps", "2").With("X-Aqueduct-Account-Queue", "enabled"))
		s.askModel("a").want(t, 200, "")
		calls := slices.Concat(s.burst(15, "a"), s.burst(15, "b"), s.burst(15, "c"))
		if got := s.rateOf(10 * time.Second)["v1/chat"]; math.Round(got) != 2 {
			t.Errorf("got %v requests a second, want 2", got)
		}
		wantAll(t, calls, 200, "", time.Minute)
	}, defaultRoute)
}

func TestSlowStartAppliesToEachNewTenant(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(200).With("X-Aqueduct-Slow-Start", "true"))
		s.submitAs("old", 150)
		time.Sleep(time.Second)
		s.submitAs("new", 100)
		if got := s.rateOf(10 * time.Second); got["new"] > 0.7 || got["old"] < 9 {
			t.Errorf("got %v, want a slow start of the new tenant alone", got)
		}
		time.Sleep(2 * time.Minute)
		s.submitAs("new", 30)
		if got := s.rateOf(2 * time.Second); got["new"] < 9 {
			t.Errorf("got %v after a short pause, want the full rate", got)
		}
		for range 6 {
			time.Sleep(time.Minute)
			s.submitAs("old", 1)
		}
		s.submitAs("new", 30)
		if got := s.rateOf(10 * time.Second); got["new"] > 0.7 {
			t.Errorf("got %v after an idle period, want another slow start", got)
		}
	}, takes(10, 10))
}
