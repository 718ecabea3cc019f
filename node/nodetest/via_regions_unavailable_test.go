package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestViaMovesACallToAnotherRegionAfterA503(t *testing.T) {
	for name, unavailable := range map[string]nodetest.Reply{
		"with Retry-After": nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "5"),
		"loading a model":  nodetest.Status(http.StatusServiceUnavailable).Body(loadingModel),
	} {
		t.Run(name, func(t *testing.T) {
			playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
				s.answer("ord", unavailable.Late(100*time.Millisecond))
				s.answer("iad", unavailable.Late(100*time.Millisecond))
				for _, c := range s.startCalls(4) {
					if c.wantFrom(t, "ams"); c.took > gpuTime+time.Second {
						t.Errorf("the call took %v", c.took)
					}
				}
				if executed := len(s.executed("ams")); executed != 4 {
					t.Errorf("ams executed %d calls, want 4", executed)
				}
			})
		})
	}
}

func TestAsyncCallMovesToAnotherRegionAfterABare503(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.answer("ord", nodetest.Status(http.StatusServiceUnavailable))
		s.startVia("Prefer", "respond-async").want(t, http.StatusAccepted, "")
		time.Sleep(200 * time.Millisecond) // before its first retry
		s.wantExecuted("ord 1, iad 1, ams 0")
	})
}

func TestViaMovesOnAfterA503FromARouteWithOneURL(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.gpus["iad"].Reply(nodetest.Status(http.StatusServiceUnavailable))
		s.gpus["ams"].Reply(nodetest.Text("ams"))
		s.startViaRequest(http.MethodGet, "/via/api/page", "").wantFrom(t, "ams")
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" {
			c.Routes["api"] = node.Route{URL: "http://gpu-iad.test"}
		}
	})
}

func TestViaRelaysA503ThatMayFollowAnExecution(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{
		"bare":         nodetest.Status(http.StatusServiceUnavailable),
		"late":         nodetest.Status(http.StatusServiceUnavailable).Late(2 * time.Second),
		"not to retry": nodetest.Status(http.StatusServiceUnavailable).With("X-Aqueduct-No-Retry", "true"),
	} {
		t.Run(name, func(t *testing.T) {
			playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
				s.answer("ord", reply)
				s.startVia().want(t, http.StatusServiceUnavailable, "")
				s.wantExecuted("ord 1, iad 0, ams 0")
			})
		})
	}
}

func TestViaRelaysThe503OfAFleetThatIsDown(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		for region := range s.gpus {
			s.gpus[region].Reply(nodetest.Status(http.StatusServiceUnavailable).Body("unavailable"))
		}
		if c := s.startViaRequest(http.MethodGet, "/via/api/page", "").want(t, http.StatusServiceUnavailable, "unavailable"); c.took > 3*time.Second {
			t.Errorf("the error took %v", c.took)
		}
		for region, want := range map[string]int{"ord": 2, "iad": 1, "ams": 1} {
			if got := countRequests("/page", s.gpus[region]); got != want {
				t.Errorf("%s got the request %d times, want %d", region, got, want)
			}
		}
	})
}

func TestOnlyAModelCallThatChangesNothingMovesAfterABare503(t *testing.T) {
	const prompt = `{"model":"m","input":"hello","messages":[{"role":"user","content":"hello"}]}`
	for path, want := range map[string]int{"chat/completions": 200, "embeddings": 200, "threads/runs": 503, "responses": 503, "messages": 503} {
		playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
			s.answer("ord", nodetest.Status(http.StatusServiceUnavailable))
			s.answer("iad", nodetest.Status(http.StatusServiceUnavailable))
			s.startViaRequest(http.MethodPost, "/via/api/v1/"+path, prompt, "Content-Type", "application/json").want(t, want, "")
		})
	}
}
