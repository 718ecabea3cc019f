package nodetest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// enterBesideOwner makes the cluster's client use a node that does not own anonymous requests, and returns their owner.
func (r *testCluster) enterBesideOwner() (owner *nodetest.Node) {
	r.t.Helper()
	id := r.startVia().want(r.t, 200, "").header.Get("X-Aquifer-Cluster-Owner")
	for _, n := range r.nodes {
		if n.Name == id {
			owner = n
		} else {
			r.node = n
		}
	}
	return owner
}

func TestViaWorksAtEveryNode(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		owners := map[string]bool{}
		for _, r.node = range r.nodes {
			checkVerbatim(t, r.stage)
			r.target.Reply(nodetest.Status(429).With("Retry-After", "200"), nodetest.Raw(streamHead+"0\r\n\r\n").Trickle(time.Second))
			owners[r.startVia().want(t, 200, "first").header.Get("X-Aquifer-Cluster-Owner")] = true
		}
		if len(owners) != 1 {
			t.Errorf("one tenant was served by %v", owners)
		}
	}, route(0))
}

func TestViaHangUpReachesTheOwner(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.enterBesideOwner()
		checkHangUps(t, r.stage)
	}, route(0), takes(100, 1))
}

func TestViaWaitingRequestSurvivesTheOwnersShutdown(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		r.target.Reply(nodetest.Text("done").Late(3 * time.Second))
		calls := []*viaCall{r.startVia(), r.startVia(), r.startVia("Idempotency-Key", "k")}
		owner.Stop()
		for _, c := range calls {
			c.want(t, 200, "done")
		}
		r.idle()
		r.wantTargetRequests(4)
	}, route(0), takes(100, 1))
}

// An owner without the route responds like a build that has no routes at all.
func TestViaIsServedLocallyIfTheOwnerLacksTheRoute(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		owner.Stop()
		owner.Configure(func(c *node.Config) { c.Routes = nil })
		owner.Start()
		time.Sleep(time.Minute)
		r.target.Reply(nodetest.Text("done"))
		r.startVia().want(t, 200, "done")
		if owner.Gauge("aquifer_http_requests_total") == 0 || r.node.Gauge("aquifer_route_requests_total") != 1 {
			t.Error("the request did not go to the owner first")
		}
	}, route(0))
}

func TestViaAcceptsABodyAboveThePeersLimit(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.enterBesideOwner()
		for _, size := range []int{100_000, 2 << 20} {
			r.startViaRequest("POST", "/via/api/files", strings.Repeat("x", size)).want(t, 200, "")
		}
	}, func(c *node.Config) {
		c.MaxBodyBytes, c.MaxResponseBytes = 1000, 1000
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test", MaxBodyBytes: 3 << 20}}
	})
}

func TestViaIsNotResentAfterTheOwnerMayHaveRunIt(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		r.target.Reply(nodetest.Hang())
		c := r.startVia()
		time.Sleep(time.Second)
		owner.Kill(nodetest.ProcessDeath)
		c.want(t, 504, `"message":"the owner of this tenant did not respond`)
		owner.Start()
		r.idle()
		r.wantTargetRequests(2)
	}, route(0))
}

func TestViaForwardsAsManyBodiesAsTheMemoryLimitAllows(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		r.target.Reply(nodetest.Text("done").Late(time.Minute))
		large := strings.Repeat("x", 17<<20) // two of them exceed the limit of the smallest node
		calls := []*viaCall{r.startViaRequest("POST", "/via/api", large), r.startViaRequest("POST", "/via/api", large)}
		if by := servedBy(t, calls); by != owner.Name {
			t.Errorf("the calls were served by %q", by)
		}
	}, route(0), func(c *node.Config) { c.MaxBodyBytes = 20 << 20 })
}
