package nodetest_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// borrowing is the time in which a busy node gets the shares of idle nodes.
const borrowing = 2 * time.Second

// awaitShares waits until every node has its share. It also lets every node end the test with work, which a handoff may bring.
func (r *testCluster) awaitShares() {
	for _, n := range r.nodes {
		n.KeepsWork = true
	}
	<-time.After(learning)
}

// wantRate checks that node n sent at least the given number of requests a second.
func (w watched) wantRate(what string, n *nodetest.Node, least float64) {
	w.t.Helper()
	got := float64(w.of(n)) / w.span.Seconds()
	if w.t.Logf("%s: %s sent %.1f requests a second", what, n.Name, got); got < least {
		w.t.Errorf("%s: want at least %.1f requests a second", what, least)
	}
}

func TestOneTenantGetsMostOfASharedRate(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			runCluster(t, provider, 3, func(t *testing.T, r *testCluster) {
				r.awaitShares()
				r.load(r.nodes[0], 320)
				w := r.watch(10 * time.Second)
				w.wantRate("from the first job", r.nodes[0], 0.9*30)
				w.keeps("alone", 31)
			}, shares(30, 30))
		})
	}
}

func TestOneTenantGetsMostOfASharedCostBudget(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		r.awaitShares()
		r.load(r.nodes[0], 100)
		<-time.After(borrowing)
		w := r.watch(10 * time.Second)
		w.wantRate("360 a minute", r.nodes[0], 0.9*6)
		w.keeps("360 a minute", 7)
	}, shares(1000, 30), func(c *node.Config) { c.Targets.Default.Metering.CostPerMinute = 360 })
}

// Requests that outlast a lease keep their slots, so a lender with new work waits until those requests end.
func TestBorrowedSlotsReturnWhenTheirRequestsEnd(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("done").Late(10 * time.Second))
		r.awaitShares()
		r.load(r.nodes[0], 40)
		<-time.After(borrowing)
		if open := r.target.Open(); open != 6 {
			t.Errorf("one node has %d requests in flight, want 6", open)
		}
		r.load(r.nodes[1], 20)
		r.load(r.nodes[2], 20)
		w := r.watch(15 * time.Second)
		for _, n := range r.nodes {
			if w.of(n) != 2 {
				t.Errorf("%s started %d requests, want 2", n.Name, w.of(n))
			}
		}
		if most := r.target.MostOpen(); most != 6 {
			t.Errorf("at most %d requests were in flight, want 6", most)
		}
	}, shares(1000, 6))
}

func TestLenderWithWorkGetsItsShareBack(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		a, b := r.nodes[0], r.nodes[1]
		r.awaitShares()
		r.load(a, 300)
		<-time.After(borrowing)
		loaded := time.Now()
		r.load(b, 200)
		w := r.watch(3 * time.Second)
		w.keeps("the lender has work", 32, a, b)
		for _, q := range r.target.Requests() {
			if q.Header.Get("X-Aqueduct-Node-Id") == b.Name {
				if wait := q.At.Sub(loaded); wait > 100*time.Millisecond {
					t.Errorf("the lender's first job waited %v", wait)
				}
				break
			}
		}
		w = r.watch(5 * time.Second)
		w.keeps("two borrowers", 32)
		w.wantRate("two borrowers", a, 14)
		w.wantRate("two borrowers", b, 14)
	}, shares(30, 30))
}

func TestUnreachablePeersLeaveTheEqualShare(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
		r.awaitShares()
		r.load(a, 300) // enough to outlast the first key lookups of b and c, which wait for a
		<-time.After(borrowing)
		r.cut(a, true)
		r.load(b, 200)
		r.load(c, 100)
		r.watch(3*time.Second).keeps("while the leases expire", 33)
		w := r.watch(5 * time.Second)
		w.keeps("cut off", 33)
		for _, n := range r.nodes {
			w.wantRate("cut off", n, 9.5)
		}
	}, shares(30, 30))
}

// The borrower is cut off, so it uses its lease to the end and cannot report the lease to the restarted lender.
func TestRestartedLenderHonorsItsLeases(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		a, b := r.nodes[0], r.nodes[1]
		r.awaitShares()
		r.load(a, 250)
		<-time.After(borrowing)
		r.cut(a, true)
		r.load(b, 100)
		b.Kill(nodetest.ProcessDeath)
		b.Start()
		w := r.watch(5 * time.Second)
		w.keeps("restarted", 32)
		w.wantRate("restarted", b, 7)
	}, shares(30, 30))
}

// peak returns the most requests that the target has received in any second.
func (r *testCluster) peak() int {
	all, most := r.target.Requests(), 0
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
			runCluster(t, provider, 3, func(t *testing.T, r *testCluster) {
				random := rand.New(rand.NewPCG(uint64(seed), 1))
				pause := func() { <-time.After(time.Duration(random.Int64N(int64(3 * time.Second)))) }
				pick := func() *nodetest.Node { return r.nodes[random.IntN(len(r.nodes))] }
				r.awaitShares()
				for round := range 12 {
					r.load(pick(), 40+random.IntN(80))
					pause()
					r.injectFault(round, pick(), pause)
					r.waitForMembers(len(r.nodes))
					for _, n := range r.nodes {
						r.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
					}
				}
				most := r.peak()
				if t.Logf("at most %d requests in a second", most); most < 27 || most > 30+len(r.nodes) {
					t.Errorf("want 27 to %d", 30+len(r.nodes))
				}
			}, shares(30, 30))
		})
	}
}

// injectFault applies one fault to node n and repairs the fault after pause.
func (r *testCluster) injectFault(round int, n *nodetest.Node, pause func()) {
	switch {
	case round == 6 && r.provider == "gossip":
		joiner := r.NewNode("node-3", shares(30, 30), synced)
		joiner.KeepsWork = true
		r.nodes = append(r.nodes, joiner)
		r.enroll(joiner, joiner.Name)
		joiner.Start()
	case round%3 == 0:
		r.load(n, 40)
		r.cut(n, true)
		pause()
		pause()
		r.cut(n, false)
	case round%3 == 1:
		r.load(n, 40)
		n.Kill(nodetest.ProcessDeath)
		pause()
		n.Start()
	default:
		n.Stop()
		pause()
		n.Start()
	}
}
