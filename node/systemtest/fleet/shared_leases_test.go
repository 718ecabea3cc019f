package fleet_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// borrowing is the time in which a busy node gets the shares of idle nodes.
const borrowing = 2 * time.Second

// awaitShares waits until every node has its share. It also lets every node end the test with work, which a handoff may bring.
func awaitShares(r *fixture.Cluster) {
	for _, n := range r.Nodes {
		n.KeepsWork = true
	}
	<-time.After(fixture.SharesKnownAfter)
}

// wantRate checks that node n sent at least the given number of requests a second.
func wantRate(w fixture.Watched, what string, n *nodetest.Node, least float64) {
	w.T.Helper()
	got := float64(w.Of(n)) / w.Span.Seconds()
	if w.T.Logf("%s: %s sent %.1f requests a second", what, n.Name, got); got < least {
		w.T.Errorf("%s: want at least %.1f requests a second", what, least)
	}
}

func TestOneTenantGetsMostOfASharedRate(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
				awaitShares(r)
				r.Load(r.Nodes[0], 320)
				w := r.Watch(10 * time.Second)
				wantRate(w, "from the first job", r.Nodes[0], 0.9*30)
				w.Keeps("alone", 31)
			}, fixture.Shares(30, 30))
		})
	}
}

func TestOneTenantGetsMostOfASharedCostBudget(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		awaitShares(r)
		r.Load(r.Nodes[0], 100)
		<-time.After(borrowing)
		w := r.Watch(10 * time.Second)
		wantRate(w, "360 a minute", r.Nodes[0], 0.9*6)
		w.Keeps("360 a minute", 7)
	}, fixture.Shares(1000, 30), func(c *node.Config) { c.Targets.Default.Metering.CostPerMinute = 360 })
}

// Requests that outlast a lease keep their slots, so a lender with new work waits until those requests end.
func TestBorrowedSlotsReturnWhenTheirRequestsEnd(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").Late(10 * time.Second))
		awaitShares(r)
		r.Load(r.Nodes[0], 40)
		<-time.After(borrowing)
		if open := r.Target.Open(); open != 6 {
			t.Errorf("one node has %d requests in flight, want 6", open)
		}
		r.Load(r.Nodes[1], 20)
		r.Load(r.Nodes[2], 20)
		w := r.Watch(15 * time.Second)
		for _, n := range r.Nodes {
			if w.Of(n) != 2 {
				t.Errorf("%s started %d requests, want 2", n.Name, w.Of(n))
			}
		}
		if most := r.Target.MostOpen(); most != 6 {
			t.Errorf("at most %d requests were in flight, want 6", most)
		}
	}, fixture.Shares(1000, 6))
}

func TestLenderWithWorkGetsItsShareBack(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		a, b := r.Nodes[0], r.Nodes[1]
		awaitShares(r)
		r.Load(a, 300)
		<-time.After(borrowing)
		loaded := time.Now()
		r.Load(b, 200)
		w := r.Watch(3 * time.Second)
		w.Keeps("the lender has work", 32, a, b)
		for _, q := range r.Target.Requests() {
			if q.Header.Get("X-Aqueduct-Node-Id") == b.Name {
				if wait := q.At.Sub(loaded); wait > 100*time.Millisecond {
					t.Errorf("the lender's first job waited %v", wait)
				}
				break
			}
		}
		w = r.Watch(5 * time.Second)
		w.Keeps("two borrowers", 32)
		wantRate(w, "two borrowers", a, 14)
		wantRate(w, "two borrowers", b, 14)
	}, fixture.Shares(30, 30))
}

func TestUnreachablePeersLeaveTheEqualShare(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		a, b, c := r.Nodes[0], r.Nodes[1], r.Nodes[2]
		awaitShares(r)
		r.Load(a, 300) // enough to outlast the first key lookups of b and c, which wait for a
		<-time.After(borrowing)
		r.Cut(a, true)
		r.Load(b, 200)
		r.Load(c, 100)
		r.Watch(3*time.Second).Keeps("while the leases expire", 33)
		w := r.Watch(5 * time.Second)
		w.Keeps("cut off", 33)
		for _, n := range r.Nodes {
			wantRate(w, "cut off", n, 9.5)
		}
	}, fixture.Shares(30, 30), fixture.WithoutCopies) // a node that is cut off holds back the jobs that have a copy
}

// The borrower is cut off, so it uses its lease to the end and cannot report the lease to the restarted lender.
func TestRestartedLenderHonorsItsLeases(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		a, b := r.Nodes[0], r.Nodes[1]
		awaitShares(r)
		r.Load(a, 250)
		<-time.After(borrowing)
		r.Cut(a, true)
		r.Load(b, 100)
		b.Kill(nodetest.ProcessDeath)
		b.Start()
		w := r.Watch(5 * time.Second)
		w.Keeps("restarted", 32)
		wantRate(w, "restarted", b, 7)
	}, fixture.Shares(30, 30))
}

// peak returns the most requests that the target has received in any second.
func peak(r *fixture.Cluster) int {
	all, most := r.Target.Requests(), 0
	for first, last := 0, 0; last < len(all); last++ {
		for all[last].At.Sub(all[first].At) >= time.Second {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}

// Demand moves between the nodes while nodes are cut off, killed, stopped and added.
func TestSharedRateHoldsUnderFaultsAndMovingDemand(t *testing.T) {
	for seed, provider := range []string{"static", "gossip", "gossip"} {
		t.Run(fmt.Sprint(provider, "-", seed), func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
				random := rand.New(rand.NewPCG(uint64(seed), 1))
				pause := func() { <-time.After(time.Duration(random.Int64N(int64(3 * time.Second)))) }
				pick := func() *nodetest.Node { return r.Nodes[random.IntN(len(r.Nodes))] }
				awaitShares(r)
				for round := range 12 {
					r.Load(pick(), 40+random.IntN(80))
					pause()
					injectFault(r, round, pick(), pause)
					waitForMembers(r, len(r.Nodes))
					for _, n := range r.Nodes {
						r.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
					}
				}
				most := peak(r)
				if t.Logf("at most %d requests in a second", most); most < 27 || most > 30+len(r.Nodes) {
					t.Errorf("want 27 to %d", 30+len(r.Nodes))
				}
			}, fixture.Shares(30, 30))
		})
	}
}

// injectFault applies one fault to node n and repairs the fault after pause.
func injectFault(r *fixture.Cluster, round int, n *nodetest.Node, pause func()) {
	switch {
	case round == 6 && r.Provider == "gossip":
		joiner := r.NewNode("node-3", fixture.Shares(30, 30))
		joiner.KeepsWork = true
		r.Nodes = append(r.Nodes, joiner)
		r.Enroll(joiner, joiner.Name)
		joiner.Start()
	case round%3 == 0:
		r.Load(n, 40)
		r.Cut(n, true)
		pause()
		pause()
		r.Cut(n, false)
	case round%3 == 1:
		r.Load(n, 40)
		n.Kill(nodetest.ProcessDeath)
		pause()
		n.Start()
	default:
		n.Stop()
		pause()
		n.Start()
	}
}
