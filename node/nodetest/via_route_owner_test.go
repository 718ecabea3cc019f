package nodetest_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// poolSlots is the concurrency limit of pooledRoute's backend.
const poolSlots = 6

// pooledRoute adds the route "api" with the stage's target as its only backend.
func pooledRoute(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URLs: "http://target.test/v1", MaxConcurrent: poolSlots, LocalBatches: true}}
}

// runPooled runs a test on three nodes with pooledRoute, for each provider. The stage's node is not the route's owner.
func runPooled(t *testing.T, scene func(t *testing.T, r *testCluster, owner *nodetest.Node)) {
	t.Helper()
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			runCluster(t, provider, 3, func(t *testing.T, r *testCluster) {
				time.Sleep(10 * time.Second) // until the nodes have counted each other
				owner := r.enterBesideOwner()
				time.Sleep(3 * time.Second)
				scene(t, r, owner)
			}, pooledRoute)
		})
	}
}

// startSpread starts calls of different users at the running nodes in turn.
func (r *testCluster) startSpread(count int) (calls []*viaCall) {
	entry := *r.stage
	running := slices.DeleteFunc(slices.Clone(r.nodes), func(n *nodetest.Node) bool { return !n.Running() })
	for i := range count {
		entry.node = running[i%len(running)]
		calls = append(calls, entry.startVia("X-Aqueduct-User-Id", fmt.Sprint("user-", i)))
	}
	return calls
}

// servedBy returns the names of the nodes that have served the calls, all of which must succeed.
func servedBy(t *testing.T, calls []*viaCall) string {
	t.Helper()
	var names []string
	for _, c := range calls {
		names = append(names, c.want(t, 200, "").header.Get("X-Aquifer-Cluster-Owner"))
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

// wantWholePool checks that one node serves a burst with all of the backend's slots, and returns that node's name.
func (r *testCluster) wantWholePool(slack time.Duration) string {
	r.t.Helper()
	r.target.Reply(nodetest.Text("done").Late(10 * time.Second))
	start := time.Now()
	by := servedBy(r.t, r.startSpread(2*poolSlots))
	if took := time.Since(start); strings.Contains(by, " ") || took > 20*time.Second+slack || r.target.MostOpen() != poolSlots {
		r.t.Errorf("%s served two rounds of 10 s in %v, with %d in flight", by, took, r.target.MostOpen())
	}
	return by
}

func TestOneNodeSchedulesAPoolWithAllItsSlots(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.wantWholePool(100 * time.Millisecond)
		if _, _, body := r.send("GET", "/routes", nil, nil); !strings.Contains(body, `"owner_id":"`+owner.Name) {
			t.Errorf("GET /routes does not name %s: %s", owner.Name, body)
		}
	})
}

func TestRouteWithAURLHasAnOwnerOnlyWithAuto(t *testing.T) {
	for _, auto := range []bool{false, true} {
		runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
			if by := servedBy(t, r.startSpread(12)); strings.Contains(by, " ") == auto {
				t.Errorf("with auto %v, the calls were served by %s", auto, by)
			}
		}, route(0), func(c *node.Config) { c.Targets.Default.Adaptive = auto })
	}
}

func TestRouteKeepsItsSlotsAndItsNextOwnerAfterAKill(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		owner.Kill(nodetest.ProcessDeath)
		next := r.wantWholePool(3 * time.Second)
		time.Sleep(2 * time.Minute) // gossip has dropped the member, which still counts
		r.wantWholePool(100 * time.Millisecond)
		owner.Start()
		time.Sleep(15 * time.Second)
		if by := r.wantWholePool(100 * time.Millisecond); by != next {
			t.Errorf("the route has moved from %s to %s", next, by)
		}
	})
}

func TestRouteLeavesAnOwnerThatIsSilent(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.target.Reply(nodetest.Hang(), nodetest.Text("done"))
		lost := r.startVia()
		owner.Kill(nodetest.PowerCut)
		time.Sleep(8 * time.Second)
		if c := r.startVia().want(t, 200, "done"); c.took > time.Second {
			t.Errorf("a new call took %v", c.took)
		}
		if lost.want(t, 504, "did not respond"); lost.took > 15*time.Second {
			t.Errorf("the forwarded call waited %v", lost.took)
		}
	})
}

func TestRouteLeavesAnOwnerWhoseDiskIsFull(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		owner.Disk.Resize(owner.Disk.Used() + 1<<20)
		r.Until(time.Minute, "the disk is full", func() bool { return owner.Client().Ready(t.Context()) != nil })
		if by := r.wantWholePool(3 * time.Second); by == owner.Name {
			t.Error("the full node has served the calls")
		}
		owner.Disk.Resize(1 << 40)
	})
}

func TestRepeatGoesToTheNodeThatRunsItsJob(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.target.Reply(nodetest.Text("done").Late(time.Minute))
		calls, start := []*viaCall{r.startVia("Idempotency-Key", "k")}, time.Now()
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(5 * time.Second)
		for _, r.node = range r.nodes {
			calls = append(calls, r.startVia("Idempotency-Key", "k"))
		}
		if by := servedBy(t, calls); by != owner.Name {
			t.Errorf("the repeats were served by %s", by)
		}
		owner.Left(start)
		r.enterBesideStopped()
		r.startVia("Idempotency-Key", "k").want(t, 200, "done")
		r.wantTargetRequests(2)
	})
}

// enterBesideStopped makes the cluster's client use a running node.
func (r *testCluster) enterBesideStopped() {
	r.node = r.nodes[slices.IndexFunc(r.nodes, (*nodetest.Node).Running)]
}

func TestBatchAndCallsShareAnOwnerThroughARestart(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		const lines = 5 * poolSlots
		r.target.Answer(echoAfter(40 * time.Second))
		c := r.keyHolder()
		id := c.create(c.file(numberedLines(lines))).ID
		time.Sleep(5 * time.Second)
		owner.Stop()
		owner.Start()
		time.Sleep(15 * time.Second)
		by := servedBy(t, r.startSpread(3))
		for _, n := range r.nodes {
			if health, err := n.Client().Health(t.Context()); err != nil || (health.Queues.Backlog > 0) != (n.Name == by) {
				t.Errorf("%s served the calls, and %s has %+v, %v", by, n.Name, health.Queues, err)
			}
		}
		time.Sleep(3 * time.Minute)
		c.wantEchoes(id, lines)
		paid := slices.DeleteFunc(r.target.Requests(), func(q nodetest.Request) bool { return q.Method != http.MethodPost })
		if len(paid) != 1+lines+3 {
			t.Errorf("the backend got %d calls", len(paid))
		}
	})
}

func TestRouteReturnsToItsBatchAfterAKill(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.target.Answer(echoAfter(10 * time.Second))
		c := r.keyHolder()
		c.create(c.file(numberedLines(5 * poolSlots)))
		time.Sleep(5 * time.Second)
		owner.Kill(nodetest.PowerCut)
		time.Sleep(15 * time.Second)
		servedBy(t, r.startChats(1, "m")) // another node claims the route
		owner.Start()
		time.Sleep(15 * time.Second)
		if by := servedBy(t, r.startSpread(3)); by != owner.Name {
			t.Errorf("%s served the calls, and %s has the batch", by, owner.Name)
		}
	})
}

func TestRegionServesHopsThroughEitherNode(t *testing.T) {
	for _, listed := range []string{"iad-1", "iad-2"} {
		t.Run(listed, func(t *testing.T) {
			playSpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *spillFleet) {
				iad := *s.stage
				iad.node = s.nodes[listed]
				iad.startVia().want(t, 200, "iad") // the owner claims the route, and borrows all slots
				time.Sleep(40 * time.Second)
				if crossed := countCrossed(t, <-s.steadily(12, 10*time.Second)); crossed < 15 {
					t.Errorf("only %d calls spilled", crossed)
				}
				s.gpus["ord"].Stop()
				countCrossed(t, s.startCalls(2*gpuSlots))
				s.answer("iad", nodetest.Status(http.StatusRequestEntityTooLarge))
				before := len(s.executed("iad"))
				last := s.startVia().want(t, http.StatusRequestEntityTooLarge, "")
				if sent := len(s.executed("iad")) - before; sent != 1 || last.header.Get("X-Aquifer-Cluster-Owner") != "" {
					t.Errorf("a call was sent %d times, and got %v", sent, last.header)
				}
			}, func(c *node.Config) {
				c.Regions.Static = []string{"ord=http://ord.test", "iad=http://" + listed + ".test"}
			})
		})
	}
}

func TestNewNodeLeavesTheRouteUntilItKnowsItsShare(t *testing.T) {
	runCluster(t, "gossip", 2, func(t *testing.T, r *testCluster) {
		time.Sleep(10 * time.Second)
		first := r.enterBesideOwner() // without a claim, the ranking gives it the route again
		first.Stop()
		first.Start()
		for first.Gauge("aquifer_cluster_sharers") == 0 {
			if first.Client().Ready(t.Context()) == nil && first.Gauge("aquifer_cluster_sharers") == 0 {
				t.Fatal("the node is ready without a share")
			}
			time.Sleep(100 * time.Millisecond)
		}
		r.Until(time.Second, "the node is ready", func() bool { return first.Client().Ready(t.Context()) == nil })

		first.Stop()
		first.Start()
		time.Sleep(4 * time.Second)
		if by := servedBy(t, r.startSpread(4)); by != r.node.Name || first.Gauge("aquifer_cluster_sharers") != 0 {
			t.Errorf("%s served the route while %s was learning its share", by, first.Name)
		}
	}, pooledRoute)
}
