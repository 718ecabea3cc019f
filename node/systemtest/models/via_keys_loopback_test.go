package models_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRouteWithKeysServesOnlyLoopbackWithoutTokens(t *testing.T) {
	const rule = "serves it only to loopback clients"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia().Want(t, 403, rule)
		s.StartViaRequest("POST", "/via/alias/x", "", "X-Aqueduct-Key-Places", "none").Want(t, 403, rule)
		s.FromLoopback()
		s.StartVia("X-Forwarded-For", "127.0.0.1").Want(t, 403, "X-Forwarded-For")
		s.StartVia("Via", "1.1 aquifer").Want(t, 403, "the header Via")
		s.StartVia("Origin", "https://site.test").Want(t, 403, "a page of")
		s.StartVia("Sec-Fetch-Site", "cross-site").Want(t, 403, "a browser")
		s.StartVia("X-Aqueduct-Total-Jobs", "1").Want(t, 403, rule) // a job for the node's own route
		if got := lastCall(s); got != "" {
			t.Errorf("the backend got %s", got)
		}
		s.StartVia("Origin", "http://localhost:3000").Want(t, 200, "")
		c := s.StartVia("X-Api-Key", "any", "Idempotency-Key", "k").Want(t, 200, "")
		s.StartViaRequest("GET", "/jobs/"+c.ID()+"/response", "", "X-Api-Key", "any").Want(t, 200, "")
	}, fixture.KeyedRoute(), func(c *node.Config) { c.Browsers.AllowedOrigins = []string{"*"} })
}

func TestLoopbackClientOfAClusterReachesTheOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, r.Node = range r.Nodes {
			r.StartVia("X-Aquifer-Cluster-Forwarded", "true", "X-Aquifer-Peer", "node-1").Want(t, 403, "loopback")
		}
		r.FromLoopback()
		r.EnterBesideOwner()
		r.StartViaRequest("POST", "/via/api/x?key=", "question").Want(t, 200, "")
		if got := lastCall(r.Stage); got != "/x?key=KEY map[]" || r.Node.Gauge("aquifer_cluster_forwards_total") == 0 {
			t.Errorf("the backend got %s", got)
		}
	}, fixture.KeyedRoute())

	c := node.DefaultConfig()
	fixture.KeyedRoute()(&c)
	c.Cluster.Enabled = true
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "AQUIFER_PEER_SECRET: required") {
		t.Errorf("a cluster without a secret: got %v", err)
	}
}
