package models_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaWorksAtEveryNode(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		owners := map[string]bool{}
		for _, r.Node = range r.Nodes {
			checkVerbatim(t, r.Stage)
			r.Target.Reply(nodetest.Status(429).With("Retry-After", "200"), nodetest.Raw(streamHead+"0\r\n\r\n").Trickle(time.Second))
			owners[r.StartVia().Want(t, 200, "first").Header.Get("X-Aquifer-Cluster-Owner")] = true
		}
		if len(owners) != 1 {
			t.Errorf("one tenant was served by %v", owners)
		}
	}, fixture.Route(0))
}

func TestViaHangUpReachesTheOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.EnterBesideOwner()
		checkHangUps(t, r.Stage)
	}, fixture.Route(0), fixture.Takes(100, 1))
}

func TestViaWaitingRequestSurvivesTheOwnersShutdown(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		r.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
		calls := []*fixture.ViaCall{r.StartVia(), r.StartVia(), r.StartVia("Idempotency-Key", "k")}
		owner.Stop()
		for _, c := range calls {
			c.Want(t, 200, "done")
		}
		r.Idle()
		r.WantTargetRequests(4)
	}, fixture.Route(0), fixture.Takes(100, 1))
}

// An owner without the route responds like a build that has no routes at all.
func TestViaIsServedLocallyIfTheOwnerLacksTheRoute(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		owner.Stop()
		owner.Configure(func(c *node.Config) { c.Routes = nil })
		owner.Start()
		time.Sleep(time.Minute)
		r.Target.Reply(nodetest.Text("done"))
		r.StartVia().Want(t, 200, "done")
		if owner.Gauge("aquifer_http_requests_total") == 0 || r.Node.Gauge("aquifer_route_requests_total") != 1 {
			t.Error("the request did not go to the owner first")
		}
	}, fixture.Route(0))
}

func TestViaAcceptsABodyAboveThePeersLimit(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.EnterBesideOwner()
		for _, size := range []int{100_000, 2 << 20} {
			r.StartViaRequest("POST", "/via/api/files", strings.Repeat("x", size)).Want(t, 200, "")
		}
	}, func(c *node.Config) {
		c.MaxBodyBytes, c.MaxResponseBytes = 1000, 1000
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test", MaxBodyBytes: 3 << 20}}
	})
}

func TestViaIsNotResentAfterTheOwnerMayHaveRunIt(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		r.Target.Reply(nodetest.Hang())
		c := r.StartVia()
		time.Sleep(time.Second)
		owner.Kill(nodetest.ProcessDeath)
		c.Want(t, 504, `"message":"the owner of this tenant did not respond`)
		owner.Start()
		r.Idle()
		r.WantTargetRequests(2)
	}, fixture.Route(0))
}

func TestViaForwardsAsManyBodiesAsTheMemoryLimitAllows(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		r.Target.Reply(nodetest.Text("done").Late(time.Minute))
		large := strings.Repeat("x", 17<<20) // two of them exceed the limit of the smallest node
		calls := []*fixture.ViaCall{r.StartViaRequest("POST", "/via/api", large), r.StartViaRequest("POST", "/via/api", large)}
		if by := fixture.ServedBy(t, calls); by != owner.Name {
			t.Errorf("the calls were served by %q", by)
		}
	}, fixture.Route(0), func(c *node.Config) { c.MaxBodyBytes = 20 << 20 })
}
