package fleet_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantWholePool checks that one node serves a burst with all of the backend's slots, and returns that node's name.
func wantWholePool(r *fixture.Cluster, slack time.Duration) string {
	r.T.Helper()
	r.Target.Reply(nodetest.Text("done").Late(10 * time.Second))
	start := time.Now()
	by := fixture.ServedBy(r.T, r.StartSpread(2*fixture.PoolSlots))
	if took := time.Since(start); strings.Contains(by, " ") || took > 20*time.Second+slack || r.Target.MostOpen() != fixture.PoolSlots {
		r.T.Errorf("%s served two rounds of 10 s in %v, with %d in flight", by, took, r.Target.MostOpen())
	}
	return by
}

func TestOneNodeSchedulesAPoolWithAllItsSlots(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		wantWholePool(r, 100*time.Millisecond)
		if _, _, body := r.Send("GET", "/routes", nil, nil); !strings.Contains(body, `"owner_id":"`+owner.Name) {
			t.Errorf("GET /routes does not name %s: %s", owner.Name, body)
		}
	})
}

func TestRouteWithAURLHasAnOwnerOnlyWithAuto(t *testing.T) {
	for _, auto := range []bool{false, true} {
		fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
			if by := fixture.ServedBy(t, r.StartSpread(12)); strings.Contains(by, " ") == auto {
				t.Errorf("with auto %v, the calls were served by %s", auto, by)
			}
		}, fixture.Route(0), func(c *node.Config) { c.Targets.Default.Adaptive = auto })
	}
}

func TestRouteKeepsItsSlotsAndItsNextOwnerAfterAKill(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		owner.Kill(nodetest.ProcessDeath)
		next := wantWholePool(r, 3*time.Second)
		time.Sleep(2 * time.Minute) // gossip has dropped the member, which still counts
		wantWholePool(r, 100*time.Millisecond)
		owner.Start()
		time.Sleep(15 * time.Second)
		if by := wantWholePool(r, 100*time.Millisecond); by != next {
			t.Errorf("the route has moved from %s to %s", next, by)
		}
	})
}

func TestRouteLeavesAnOwnerThatIsSilent(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		r.Target.Reply(nodetest.Hang(), nodetest.Text("done"))
		lost := r.StartVia()
		owner.Kill(nodetest.PowerCut)
		time.Sleep(8 * time.Second)
		if c := r.StartVia().Want(t, 200, "done"); c.Took > time.Second {
			t.Errorf("a new call took %v", c.Took)
		}
		if lost.Want(t, 504, "did not respond"); lost.Took > 15*time.Second {
			t.Errorf("the forwarded call waited %v", lost.Took)
		}
	})
}

func TestRouteLeavesAnOwnerWhoseDiskIsFull(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		owner.Disk.Resize(owner.Disk.Used() + 1<<20)
		r.Until(time.Minute, "the disk is full", func() bool { return owner.Client().Ready(t.Context()) != nil })
		if by := wantWholePool(r, 3*time.Second); by == owner.Name {
			t.Error("the full node has served the calls")
		}
		owner.Disk.Resize(1 << 40)
	})
}

func TestRepeatGoesToTheNodeThatRunsItsJob(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		r.Target.Reply(nodetest.Text("done").Late(time.Minute))
		calls, start := []*fixture.ViaCall{r.StartVia("Idempotency-Key", "k")}, time.Now()
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(5 * time.Second)
		for _, r.Node = range r.Nodes {
			calls = append(calls, r.StartVia("Idempotency-Key", "k"))
		}
		if by := fixture.ServedBy(t, calls); by != owner.Name {
			t.Errorf("the repeats were served by %s", by)
		}
		owner.Left(start)
		enterBesideStopped(r)
		r.StartVia("Idempotency-Key", "k").Want(t, 200, "done")
		r.WantTargetRequests(2)
	})
}

// enterBesideStopped makes the cluster's client use a running node.
func enterBesideStopped(r *fixture.Cluster) {
	r.Node = r.Nodes[slices.IndexFunc(r.Nodes, (*nodetest.Node).Running)]
}

func TestBatchAndCallsShareAnOwnerThroughARestart(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		const lines = 5 * fixture.PoolSlots
		r.Target.Answer(fixture.EchoAfter(40 * time.Second))
		c := r.KeyHolder()
		id := c.Create(c.File(fixture.NumberedLines(lines))).ID
		time.Sleep(5 * time.Second)
		owner.Stop()
		owner.Start()
		time.Sleep(15 * time.Second)
		by := fixture.ServedBy(t, r.StartSpread(3))
		for _, n := range r.Nodes {
			if health, err := n.Client().Health(t.Context()); err != nil || (health.Queues.Backlog > 0) != (n.Name == by) {
				t.Errorf("%s served the calls, and %s has %+v, %v", by, n.Name, health.Queues, err)
			}
		}
		time.Sleep(3 * time.Minute)
		c.WantEchoes(id, lines)
		paid := slices.DeleteFunc(r.Target.Requests(), func(q nodetest.Request) bool { return q.Method != http.MethodPost })
		if len(paid) != 1+lines+3 {
			t.Errorf("the backend got %d calls", len(paid))
		}
	})
}

func TestRouteReturnsToItsBatchAfterAKill(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		r.Target.Answer(fixture.EchoAfter(10 * time.Second))
		c := r.KeyHolder()
		c.Create(c.File(fixture.NumberedLines(5 * fixture.PoolSlots)))
		time.Sleep(5 * time.Second)
		owner.Kill(nodetest.PowerCut)
		time.Sleep(15 * time.Second)
		fixture.ServedBy(t, r.StartChats(1, "m")) // another node claims the route
		owner.Start()
		time.Sleep(15 * time.Second)
		if by := fixture.ServedBy(t, r.StartSpread(3)); by != owner.Name {
			t.Errorf("%s served the calls, and %s has the batch", by, owner.Name)
		}
	})
}

func TestRegionServesHopsThroughEitherNode(t *testing.T) {
	for _, listed := range []string{"iad-1", "iad-2"} {
		t.Run(listed, func(t *testing.T) {
			fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *fixture.SpillFleet) {
				iad := *s.Stage
				iad.Node = s.Nodes[listed]
				iad.StartVia().Want(t, 200, "iad") // the owner claims the route, and borrows all slots
				time.Sleep(40 * time.Second)
				if crossed := countCrossed(t, <-steadily(s.Stage, 12, 10*time.Second)); crossed < 15 {
					t.Errorf("only %d calls spilled", crossed)
				}
				s.GPUs["ord"].Stop()
				countCrossed(t, s.StartCalls(2*fixture.GPUSlots))
				s.Answer("iad", nodetest.Status(http.StatusRequestEntityTooLarge))
				before := len(s.Executed("iad"))
				last := s.StartVia().Want(t, http.StatusRequestEntityTooLarge, "")
				if sent := len(s.Executed("iad")) - before; sent != 1 || last.Header.Get("X-Aquifer-Cluster-Owner") != "" {
					t.Errorf("a call was sent %d times, and got %v", sent, last.Header)
				}
			}, func(c *node.Config) {
				c.Regions.Static = []string{"ord=http://ord.test", "iad=http://" + listed + ".test"}
			})
		})
	}
}

func TestNewNodeLeavesTheRouteUntilItKnowsItsShare(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second)
		first := r.EnterBesideOwner() // without a claim, the ranking gives it the route again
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
		if by := fixture.ServedBy(t, r.StartSpread(4)); by != r.Node.Name || first.Gauge("aquifer_cluster_sharers") != 0 {
			t.Errorf("%s served the route while %s was learning its share", by, first.Name)
		}
	}, fixture.PooledRoute)
}
