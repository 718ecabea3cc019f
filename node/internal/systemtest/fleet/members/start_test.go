package members_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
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
