package members_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestNodeThatIsItsOnlySeedOpensItsSiteAtOnce(t *testing.T) {
	run(t, 1, func(_ *testing.T, c *cluster) {
		n := c.nodes[0]
		n.Start()
		for range 60 {
			time.Sleep(300 * time.Millisecond)
			c.prompt("GET", n.URL()+"/ready?for=sites", "")
			c.prompt("GET", n.URL()+":8088/", "")
		}
	})
}

func TestOrderedJobsAreAcceptedAfterARestart(t *testing.T) {
	run(t, 3, func(_ *testing.T, c *cluster) {
		c.start()
		user := c.userOf(c.nodes[0])
		c.nodes[0].Stop()
		c.nodes[0].Start()
		for range 40 {
			c.submit(user, "http://api.test/", `,"order_key":"k"`)
			time.Sleep(250 * time.Millisecond)
		}
	})
}

func TestMembersOfAnotherClusterTakeNoShare(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		for _, n := range c.nodes[2:] {
			n.Configure(func(c *node.Config) { c.Cluster.PeerSecret = []string{"the secret of another cluster"} })
		}
		c.start()
		for _, n := range c.nodes {
			if got := n.Gauge("aquifer_cluster_sharers"); got != 2 {
				t.Errorf("%s divides its limits by %v, want 2", n.Name, got)
			}
		}
	})
}

func TestMemberThatHangsAsSoonAsItIsReadyStopsNoOtherTenant(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		joining, other := c.nodes[0], c.nodes[1]
		for _, n := range c.nodes {
			n.Configure(func(cfg *node.Config) {
				cfg.Cluster.Provider = "static"
				cfg.Cluster.Members = []string{"node-0=" + joining.URL(), "node-1=" + other.URL()}
			})
		}
		c.Net.SetPath(other.Machine, joining.Machine, nodetest.Path{Latency: 200 * time.Millisecond})
		other.Start()
		time.Sleep(10100 * time.Millisecond)
		joining.Start()
		for joining.Client().Ready(t.Context()) != nil {
			time.Sleep(time.Millisecond)
		}
		joining.Freeze()
		defer joining.Thaw()
		time.Sleep(time.Second)
		c.submit(c.userOf(other), "http://api.test/", "")
	})
}

func TestMemberIsReadyAlthoughAPeerHangs(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		c.start()
		c.nodes[0].Stop()
		c.nodes[1].Freeze()
		defer c.nodes[1].Thaw()
		c.nodes[0].Start()
		time.Sleep(2 * time.Second)
		if err := c.nodes[0].Client().Ready(t.Context()); err != nil && strings.Contains(err.Error(), "tenants") {
			t.Error(err)
		}
	})
}
