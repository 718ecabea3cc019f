package fleet_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaMovesACallToAnotherRegionAfterA503(t *testing.T) {
	for name, unavailable := range map[string]nodetest.Reply{
		"with Retry-After": nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "5"),
		"loading a model":  nodetest.Status(http.StatusServiceUnavailable).Body(fixture.LoadingModel),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
				s.Answer("ord", unavailable.Late(100*time.Millisecond))
				s.Answer("iad", unavailable.Late(100*time.Millisecond))
				for _, c := range s.StartCalls(4) {
					if c.WantFrom(t, "ams"); c.Took > fixture.GPUTime+time.Second {
						t.Errorf("the call took %v", c.Took)
					}
				}
				if executed := len(s.Executed("ams")); executed != 4 {
					t.Errorf("ams executed %d calls, want 4", executed)
				}
			})
		})
	}
}

func TestAsyncCallMovesToAnotherRegionAfterABare503(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.Answer("ord", nodetest.Status(http.StatusServiceUnavailable))
		s.StartVia("Prefer", "respond-async").Want(t, http.StatusAccepted, "")
		time.Sleep(200 * time.Millisecond) // before its first retry
		s.WantExecuted("ord 1, iad 1, ams 0")
	})
}

func TestViaMovesOnAfterA503FromARouteWithOneURL(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.GPUs["iad"].Reply(nodetest.Status(http.StatusServiceUnavailable))
		s.GPUs["ams"].Reply(nodetest.Text("ams"))
		s.StartViaRequest(http.MethodGet, "/via/api/page", "").WantFrom(t, "ams")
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
			fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
				s.Answer("ord", reply)
				s.StartVia().Want(t, http.StatusServiceUnavailable, "")
				s.WantExecuted("ord 1, iad 0, ams 0")
			})
		})
	}
}

func TestViaRelaysThe503OfAFleetThatIsDown(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		for region := range s.GPUs {
			s.GPUs[region].Reply(nodetest.Status(http.StatusServiceUnavailable).Body("unavailable"))
		}
		if c := s.StartViaRequest(http.MethodGet, "/via/api/page", "").Want(t, http.StatusServiceUnavailable, "unavailable"); c.Took > 3*time.Second {
			t.Errorf("the error took %v", c.Took)
		}
		for region, want := range map[string]int{"ord": 2, "iad": 1, "ams": 1} {
			if got := fixture.CountRequests("/page", s.GPUs[region]); got != want {
				t.Errorf("%s got the request %d times, want %d", region, got, want)
			}
		}
	})
}

func TestOnlyAModelCallThatChangesNothingMovesAfterABare503(t *testing.T) {
	const prompt = `{"model":"m","input":"hello","messages":[{"role":"user","content":"hello"}]}`
	for path, want := range map[string]int{"chat/completions": 200, "embeddings": 200, "threads/runs": 503, "responses": 503, "messages": 503} {
		fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
			s.Answer("ord", nodetest.Status(http.StatusServiceUnavailable))
			s.Answer("iad", nodetest.Status(http.StatusServiceUnavailable))
			s.StartViaRequest(http.MethodPost, "/via/api/v1/"+path, prompt, "Content-Type", "application/json").Want(t, want, "")
		})
	}
}
