package fleet_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The peer-only field direct_only is ignored in a client's request, even if the node forwards the request to another node.
func TestProxyIgnoresDirectOnlyFromAClient(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			r.Node = n
			r.Target.Reply(nodetest.Status(503), nodetest.Text("done"))
			got := r.CallWith(fixture.CallOf(r.Submission(), `"direct_only":true`))
			r.FellBack(got, "upstream_overloaded", "proxy_fallback queued dispatching completed")
			fixture.WantStory(t, r.Settled(got.ID()), "completed 200: 503 200; skipped")
			<-time.After(10 * time.Second) // wait for the breaker to close
		}
		if by := r.Owners(); len(by) != 1 || len(by[""]) != 1 {
			t.Errorf("called by %v", by)
		}
	})
}
