package fleet_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// seededFleet returns two regions of two nodes, which do not run yet. All have the same gossip seeds, and list only the first node
// of each region.
func seededFleet(f *nodetest.Fleet, edit func(*node.Config)) map[string]*nodetest.Node {
	nodes := map[string]*nodetest.Node{}
	var join []string
	for _, name := range []string{"ord-1", "ord-2", "ams-1", "ams-2"} {
		nodes[name] = f.NewNode(name)
		join = append(join, nodes[name].Machine.Addr().String()+":7946")
	}
	for name, n := range nodes {
		n.Configure(func(c *node.Config) {
			fixture.ConfigureRegions(c, name, []string{"ord-1", "ams-1"})
			c.Cluster.Enabled = true
			c.Cluster.Provider = "gossip"
			c.Cluster.SelfAddr = n.URL()
			c.Cluster.GossipAdvertise = n.Machine.Addr().String()
			c.Cluster.Join = join
			edit(c)
		})
	}
	return nodes
}

func awaitNodesOfOtherRegion(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, want int) {
	t.Helper()
	f.Until(time.Minute, n.Name+" sees the other region's members", func() bool {
		got, err := n.Client().Regions(t.Context())
		return err == nil && len(got.Regions) == 1 && got.Regions[0].LiveNodes == want && got.Regions[0].Nodes == want
	})
}

func TestRegionsOutliveTheirSeeds(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		nodes := seededFleet(f, func(*node.Config) {})
		ord, ams := nodes["ord-2"], nodes["ams-2"]
		nodes["ord-1"].Start()
		nodes["ams-1"].Start()
		ord.Start()
		awaitNodesOfOtherRegion(t, f, nodes["ams-1"], 2)
		nodes["ord-1"].Stop()
		ams.Start() // its only seed in ord has stopped
		awaitNodesOfOtherRegion(t, f, ams, 1)
		awaitNodesOfOtherRegion(t, f, ord, 2)
		nodes["ams-1"].Stop()
		ord.Stop()
		ams.Stop()
		ord.Start()
		ams.Start()
		awaitNodesOfOtherRegion(t, f, ams, 1)

		nodes["ord-1"].Start()
		awaitNodesOfOtherRegion(t, f, ams, 2)
		ord.Stop()
		awaitNodesOfOtherRegion(t, f, ams, 1)
	})
}

func TestPeerSecretRotatesByReloads(t *testing.T) {
	const next = "the next secret of the regions"
	path := filepath.Join(t.TempDir(), "peer-secret")
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		nodes := seededFleet(f, func(c *node.Config) { c.Cluster.PeerSecretFile = path })
		for _, n := range nodes {
			n.Start()
		}
		for _, n := range nodes {
			awaitNodesOfOtherRegion(t, f, n, 2)
		}
		old := fixture.RegionsSecret
		for _, step := range []struct {
			file  string
			valid bool
		}{{old + "\n" + next, true}, {"\n", false}, {next + "\r\n" + old, true}, {"short", false}, {"# new\n" + next, true}} {
			if err := os.WriteFile(path, []byte(step.file), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := nodes["ord-1"].Client().ReloadFleet(t.Context())
			if err != nil || len(got.Nodes) != len(nodes) {
				t.Fatalf("%q: %+v, %v", step.file, got, err)
			}
			for _, n := range got.Nodes {
				if step.valid != (n.Error == "") || !step.valid && !strings.Contains(n.Error, "AQUIFER_PEER_SECRET_FILE") {
					t.Errorf("%q: %+v", step.file, n)
				}
			}
			time.Sleep(3 * time.Second)
		}
		for _, n := range nodes {
			if log := strings.Join(n.Log(), "\n"); strings.Contains(log, "peer request rejected") {
				t.Errorf("%s has rejected a peer during the rotation:\n%s", n.Name, log)
			}
		}
		for secret, want := range map[string]int{old: 0, next: 2} {
			late := f.Node("iad-"+secret[:1], func(c *node.Config) {
				fixture.ConfigureRegions(c, "iad", []string{"ord-1"})
				c.Cluster.PeerSecret = []string{secret}
			})
			time.Sleep(3 * time.Second)
			var got client.Regions
			if got, _ = late.Client().Regions(t.Context()); got.Regions[0].LiveNodes != want {
				t.Errorf("a node with %q sees %+v, want %d live nodes", secret, got.Regions, want)
			}
		}
	})
}

func TestListAndRedriveCoverTheClusterByDefault(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		const jobs = 12
		for i := range jobs {
			user := strconv.Itoa(i)
			s := client.Submission{UserID: user, IdempotentKey: user, Method: "POST", URL: r.Target.URL("/"), DelayMS: 3_600_000}
			receipt, err := r.Node.Client().Submit(t.Context(), s)
			if err == nil {
				_, err = r.Node.Client().Cancel(t.Context(), receipt.JobID)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if all, own := r.List(client.Query{}), r.List(client.Query{Scope: client.ScopeNode}); len(all) != jobs || len(own) == jobs {
			t.Errorf("%d jobs by default and %d of the node, want %d and fewer", len(all), len(own), jobs)
		}
		page, err := r.Node.Client().RedriveFailed(t.Context(), client.RedriveFilter{Reason: "cancelled"})
		if err != nil || len(page.Redriven) != jobs {
			t.Errorf("%d jobs were redriven, want %d: %v", len(page.Redriven), jobs, err)
		}
		for _, n := range r.Nodes {
			n.KeepsWork = true // the reruns keep their delay
		}
	})
}
