package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaReadsAnObjectFromAReplicaWhileItsIssuerIsDown(t *testing.T) {
	for _, path := range []string{"/via/api/files/7", "/via/api/v1/responses/resp_7"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			servers := map[string]*nodetest.Server{"a.test": s.Fleet.Target("a.test"), "b.test": s.Fleet.Target("b.test")}
			for name, server := range servers {
				server.Reply(nodetest.Text(name))
			}
			serveRoute(s, twoURLs())
			first := s.StartViaRequest(http.MethodGet, path, "").Want(t, 200, "")
			servers[first.Body].Stop()
			if c := s.StartViaRequest(http.MethodGet, path, "").Want(t, 200, ""); c.Took > time.Second {
				t.Errorf("%s took %v", path, c.Took)
			}
		})
	}
}

func TestViaWaitsForAnIssuerThatIsDownIfNoReplicaHasItsObject(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const path = "/via/api/v1/files/file-7"
		issuer, replica := s.Fleet.Target("a.test"), s.Fleet.Target("b.test")
		issuer.Reply(nodetest.Text("file"))
		replica.Reply(nodetest.Status(404))
		serveRoute(s, twoURLs())
		s.StartViaRequest(http.MethodGet, path, "").Want(t, 200, "file")
		issuer.Stop()
		before := len(replica.Requests())
		c := s.StartViaRequest(http.MethodGet, path, "")
		time.Sleep(4 * time.Second)
		issuer.Start()
		c.Want(t, 200, "file")
		if asked := len(replica.Requests()) - before; asked != 1 {
			t.Errorf("the replica was asked %d times, want once", asked)
		}
	})
}
