package models_test

import (
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A node without tokens rejects a request with Via on a route with API keys.
func TestCallToARegisteredMemberDoesNotPassForALoopbackClient(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		member := s.Fleet.Target("m.test")
		for i, tt := range []struct {
			base, path string
			marked     bool
		}{
			{"/via/keyed", "/x", true},
			{"/%76ia/keyed", "/x", true},
			{"/", "/via/keyed/x", true},
			{"/", "/x?next=/via/keyed/x", false},
		} {
			s.Heartbeat(client.Registration{MemberID: "m", Address: member.URL(tt.base), CapacityRPS: 10})
			s.StartViaRequest(http.MethodPost, "/via/api"+tt.path, "", "Connection", "Via").Want(t, 200, "")
			if got := member.Requests()[i]; (got.Header.Get("Via") != "") != tt.marked {
				t.Errorf("%s has the headers %v", got.Path, got.Header)
			}
		}
	}, func(c *node.Config) { c.Routes = map[string]node.Route{"api": {Pool: "gpu"}} })
}
