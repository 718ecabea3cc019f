package nodetest_test

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

var learnsLimits = metered(pace.Metering{LearnLimits: true})

// exhaustFirst makes the first request use up the limit of its body and Google API key for 100 s.
func (s *stage) exhaustFirst() {
	var first atomic.Pointer[nodetest.Request]
	s.target.Answer(func(r nodetest.Request) nodetest.Reply {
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

func (s *stage) askModel(model string, headers ...string) *viaCall {
	return s.startViaRequest(http.MethodPost, "/via/api/chat", `{"model":"`+model+`"}`, headers...)
}

func TestRejectedModelDoesNotDelayTheFallbackModel(t *testing.T) {
	t.Parallel()
	play(t, func(t *testing.T, s *stage) {
		s.exhaustFirst()
		s.askModel("large").want(t, 200, "")
		s.askModel("large").want(t, 429, "used up")
		if c := s.askModel("small").want(t, 200, ""); c.took > time.Second {
			t.Errorf("the other model took %v", c.took)
		}
	}, route(time.Minute), learnsLimits)
}

func TestHangUpFreesATenantThatWaitsBehindAnotherForItsKey(t *testing.T) {
	t.Parallel()
	play(t, func(t *testing.T, s *stage) {
		s.exhaustFirst()
		s.askModel("large").want(t, 200, "")
		patient := s.askModel("large", "X-Aqueduct-User-ID", "a")
		time.Sleep(time.Second)
		impatient := s.askModel("large", "X-Aqueduct-User-ID", "b")
		time.Sleep(time.Second)
		other := s.askModel("small", "X-Aqueduct-User-ID", "b")
		impatient.hangUp()
		if other.want(t, 200, ""); other.took > time.Second {
			t.Errorf("the other model took %v", other.took)
		}
		if patient.want(t, 200, ""); patient.took < 99*time.Second {
			t.Errorf("the exhausted model took only %v", patient.took)
		}
	}, route(0), learnsLimits)
}

func TestExhaustedModelDoesNotEvictRequestsForOtherModels(t *testing.T) {
	t.Parallel()
	play(t, func(t *testing.T, s *stage) {
		s.exhaustFirst()
		s.askModel("large").want(t, 200, "")
		waiting := []*viaCall{s.askModel("small"), s.askModel("small"), s.askModel("small")}
		s.askModel("large").want(t, 429, "used up")
		for _, c := range waiting {
			c.want(t, 200, "")
		}
	}, route(time.Minute), learnsLimits, func(c *node.Config) { c.Targets.Default.RPS = 1 })
}

func TestViaTellsGoogleAPIKeysApart(t *testing.T) {
	t.Parallel()
	play(t, func(t *testing.T, s *stage) {
		ask := func(apiKey, idempotencyKey string) *viaCall {
			return s.startVia("X-Aqueduct-User-ID", "u", "X-Goog-Api-Key", apiKey, "Idempotency-Key", idempotencyKey)
		}
		s.exhaustFirst()
		ask("spent", "1").want(t, 200, "")
		ask("fresh", "1").want(t, 422, "")
		ask("fresh", "2").want(t, 200, "")
		ask("spent", "3").want(t, 429, "used up")
	}, route(time.Minute), learnsLimits)
}

func TestTargetsShowTheCostBudgetAndDelayedKeys(t *testing.T) {
	t.Parallel()
	play(t, func(t *testing.T, s *stage) {
		want := func(text string) {
			t.Helper()
			if _, _, body := s.send(http.MethodGet, "/targets", nil, nil); !strings.Contains(body, text) {
				t.Errorf("got %s, want %s", body, text)
			}
		}
		s.exhaustFirst()
		s.ended(s.submit(costs(20)))
		want(`"cost_budget":{"per_minute":60,"wait_until":`)
		waits := s.submit()
		time.Sleep(30 * time.Second)
		want(`"cost_budget":{"per_minute":60},"learn_limits":true,"delayed_keys":1,`)
		s.ended(waits)
		want(`"learn_limits":true,"slow_start"`)
	}, metered(pace.Metering{CostPerMinute: 60, LearnLimits: true}))
}
