package models_test

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var learnsLimits = fixture.Metered(pace.Metering{LearnLimits: true})

// exhaustFirst makes the first request use up the limit of its body and Google API key for 100 s.
func exhaustFirst(s *fixture.Stage) {
	var first atomic.Pointer[nodetest.Request]
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		if first.CompareAndSwap(nil, &r) {
			return nodetest.Text("ok").With("RateLimit", "limit=100, remaining=0, reset=100")
		}
		f := first.Load()
		left := 100 - int(r.At.Sub(f.At).Seconds())
		if left > 0 && bytes.Equal(r.Body, f.Body) && r.Header.Get("X-Goog-Api-Key") == f.Header.Get("X-Goog-Api-Key") {
			return nodetest.Status(429).With("Retry-After", strconv.Itoa(left)).Body("used up")
		}
		return nodetest.Text("ok")
	})
}

func TestRejectedModelDoesNotDelayTheFallbackModel(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		exhaustFirst(s)
		s.AskModel("large").Want(t, 200, "")
		s.AskModel("large").Want(t, 429, "used up")
		if c := s.AskModel("small").Want(t, 200, ""); c.Took > time.Second {
			t.Errorf("the other model took %v", c.Took)
		}
	}, fixture.Route(time.Minute), learnsLimits)
}

func TestHangUpFreesATenantThatWaitsBehindAnotherForItsKey(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		exhaustFirst(s)
		s.AskModel("large").Want(t, 200, "")
		patient := s.AskModel("large", "X-Aqueduct-User-ID", "a")
		time.Sleep(time.Second)
		impatient := s.AskModel("large", "X-Aqueduct-User-ID", "b")
		time.Sleep(time.Second)
		other := s.AskModel("small", "X-Aqueduct-User-ID", "b")
		impatient.HangUp()
		if other.Want(t, 200, ""); other.Took > time.Second {
			t.Errorf("the other model took %v", other.Took)
		}
		if patient.Want(t, 200, ""); patient.Took < 99*time.Second {
			t.Errorf("the exhausted model took only %v", patient.Took)
		}
	}, fixture.Route(0), learnsLimits)
}

func TestExhaustedModelDoesNotEvictRequestsForOtherModels(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		exhaustFirst(s)
		s.AskModel("large").Want(t, 200, "")
		waiting := []*fixture.ViaCall{s.AskModel("small"), s.AskModel("small"), s.AskModel("small")}
		s.AskModel("large").Want(t, 429, "used up")
		for _, c := range waiting {
			c.Want(t, 200, "")
		}
	}, fixture.Route(time.Minute), learnsLimits, func(c *node.Config) { c.Targets.Default.RPS = 1 })
}

func TestViaTellsGoogleAPIKeysApart(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		ask := func(apiKey, idempotencyKey string) *fixture.ViaCall {
			return s.StartVia("X-Aqueduct-User-ID", "u", "X-Goog-Api-Key", apiKey, "Idempotency-Key", idempotencyKey)
		}
		exhaustFirst(s)
		ask("spent", "1").Want(t, 200, "")
		ask("fresh", "1").Want(t, 422, "")
		ask("fresh", "2").Want(t, 200, "")
		ask("spent", "3").Want(t, 429, "used up")
	}, fixture.Route(time.Minute), learnsLimits)
}

func TestTargetsShowTheCostBudgetAndDelayedKeys(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		want := func(text string) {
			t.Helper()
			if _, _, body := s.Send(http.MethodGet, "/targets", nil, nil); !strings.Contains(body, text) {
				t.Errorf("got %s, want %s", body, text)
			}
		}
		exhaustFirst(s)
		s.Ended(s.Submit(fixture.Costs(20)))
		want(`"cost_budget":{"per_minute":60,"wait_until":`)
		waits := s.Submit()
		time.Sleep(30 * time.Second)
		want(`"cost_budget":{"per_minute":60},"learn_limits":true,"delayed_keys":1,`)
		s.Ended(waits)
		want(`"learn_limits":true,"slow_start"`)
	}, fixture.Metered(pace.Metering{CostPerMinute: 60, LearnLimits: true}))
}
