package models_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func gpuAndPaid() func(*node.Config) {
	return fixture.RouteWith(node.Backend{URL: "http://gpu.test"}, node.Backend{URL: "http://paid.test", SpillAfter: time.Minute})
}

func TestViaMovesACallToABackendThatHasItsEndpoint(t *testing.T) {
	for _, status := range []int{404, 405, 501} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				gpu := startModelServer(s, "gpu.test", 0, func(r nodetest.Request) (nodetest.Reply, bool) {
					if r.Path == "/v1/completions" {
						return nodetest.Status(200), false
					}
					return nodetest.Status(status), true
				})
				startModelServer(s, "paid.test", 0, nil)
				time.Sleep(time.Second)
				for range 3 {
					upload := s.StartViaRequest(http.MethodPost, "/via/api/v1/files?beta=true", "text").Want(t, 200, "paid.test")
					response := s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m"}`).Want(t, 200, "paid.test")
					if took := upload.Took + response.Took; took > time.Second {
						t.Errorf("the calls waited %v for a backend that cannot serve them", took)
					}
					s.StartChats(1, "m")[0].Want(t, 200, "gpu.test")
				}
				if refused := gpu.refused.Load(); refused != 2 {
					t.Errorf("the backend refused %d calls, want one for each endpoint", refused)
				}
			}, gpuAndPaid())
		})
	}
}

func TestViaRelaysA404ThatNoOtherBackendWouldAvoid(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		refuse := func(r nodetest.Request) (nodetest.Reply, bool) {
			if r.Path == "/v1/completions" && !strings.Contains(string(r.Body), "dead link") {
				return nodetest.Status(200), false
			}
			return nodetest.Status(404).Body("missing"), true
		}
		startModelServer(s, "gpu.test", 0, refuse)
		paid := startModelServer(s, "paid.test", 0, refuse)
		time.Sleep(time.Second)
		s.StartChats(1, "m")[0].Want(t, 200, "gpu.test")
		s.StartViaRequest(http.MethodPost, "/via/api/v1/completions", `{"model":"m","prompt":"dead link"}`).Want(t, 404, "missing")
		s.StartViaRequest(http.MethodPost, "/via/api/v1/users/7/messages", "").Want(t, 404, "missing")
		s.StartChats(1, "m")[0].Want(t, 200, "gpu.test")
		if refused := paid.refused.Load(); refused != 0 {
			t.Errorf("%d calls moved after a 404 about the request itself", refused)
		}
		if c := s.StartViaRequest(http.MethodPost, "/via/api/v1/files", "").Want(t, 404, "missing"); c.Took > time.Second {
			t.Errorf("the error for an endpoint that no backend has took %v", c.Took)
		}
	}, gpuAndPaid())
}
