package fleet_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// Three nodes share 30 requests a second. One is partitioned for a minute. It keeps using its share, and no node takes more.
func TestSharedLimitHoldsWhileANodeIsPartitioned(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
				<-time.After(fixture.SharesKnownAfter)
				for _, n := range r.Nodes {
					r.Load(n, 900)
				}
				w := r.Watch(5 * time.Second)
				w.Keeps("before", 33, r.Nodes...)
				for _, n := range r.Nodes {
					if calls := w.Of(n); calls < 48 || calls > 52 {
						t.Errorf("%s made %d calls in 5 s at a third of 30 a second", n.Name, calls)
					}
				}
				r.Cut(r.Nodes[2], true)
				r.Watch(time.Minute).Keeps("cut off", 33, r.Nodes...)
				r.Cut(r.Nodes[2], false)
				r.Watch(15*time.Second).Keeps("healed", 33, r.Nodes...)
			}, fixture.Shares(30, 30), fixture.WithoutCopies) // a node that is cut off holds back its copied jobs
		})
	}
}

// One node crashes and returns, and another joins and leaves. The total stays at 30 requests a second, plus one share while
// membership views differ.
func TestSharedLimitHoldsWhileMembershipChanges(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		most := 0
		for _, n := range r.Nodes {
			r.Load(n, 1000)
		}
		if w := r.Watch(time.Second); w.Most > 3 {
			t.Errorf("%d calls in a second before the nodes know each other", w.Most)
		}
		<-time.After(fixture.SharesKnownAfter)
		a, b, c := r.Nodes[0], r.Nodes[1], r.Nodes[2]
		b.Kill(nodetest.ProcessDeath)
		w := r.Watch(20 * time.Second)
		w.Keeps("killed", 23, a, c)
		b.Start()
		w = r.Watch(20 * time.Second)
		w.Keeps("back", 33, a, c)
		if calls := w.Of(b); calls < 80 {
			t.Errorf("the node that is back made %d calls in 20 s", calls)
		}

		d := r.NewNode("node-3", fixture.Shares(30, 30))
		r.Nodes = append(r.Nodes, d)
		r.Enroll(d, d.Name)
		d.Start()
		w = r.Watch(3 * time.Second)
		most = max(most, w.Most)
		r.Until(time.Minute, "it is ready", func() bool { return d.Client().Ready(t.Context()) == nil })
		r.Load(d, 300)
		w = r.Watch(20 * time.Second)
		w.Keeps("joined", 34, a, b, c)
		waitForSharers(r, d, 4)
		r.Watch(5*time.Second).Keeps("joined for good", 34, a, b, c, d)

		d.Stop()
		waitForSharers(r, a, 3)
		r.Watch(5*time.Second).Keeps("left", 33, a, b, c)
		most = max(most, w.Most)
		if most > 40 {
			t.Errorf("%d calls in a second", most)
		}
	}, fixture.Shares(30, 30))
}

// waitForSharers waits until node n divides the shared limit by the given number of nodes.
func waitForSharers(r *fixture.Cluster, n *nodetest.Node, nodes int) {
	r.T.Helper()
	r.Until(time.Minute, fmt.Sprint(n.Name, " divides by ", nodes), func() bool {
		r.Node = n
		shown := r.TargetView()
		return shown.Shared != nil && shown.Shared.Nodes == nodes && shown.RPS.Configured == 30/float64(nodes)
	})
}

// In a lasting partition, the majority side divides the whole limit among its own nodes. The minority side does not.
func TestSharedLimitInALongPartition(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		<-time.After(fixture.SharesKnownAfter)
		for _, n := range r.Nodes {
			r.Load(n, 1)
			waitForSharers(r, n, 3)
		}
		r.Cut(r.Nodes[2], true)
		<-time.After(10 * time.Minute)
		for _, n := range r.Nodes {
			waitForSharers(r, n, 3)
		}
		<-time.After(5 * time.Minute)
		waitForSharers(r, r.Nodes[0], 2)
		waitForSharers(r, r.Nodes[1], 2)
		waitForSharers(r, r.Nodes[2], 3)
		r.Cut(r.Nodes[2], false)
		waitForMembers(r, 3)
		for _, n := range r.Nodes {
			waitForSharers(r, n, 3)
		}
	}, fixture.Shares(30, 30))
}

// The API shows a shared limit's total, the number of nodes that share it, and this node's share.
func TestSharedLimitIsReported(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Load(r.Nodes[0], 5)
		got := r.TargetView()
		if got.Shared == nil || *got.Shared != (fixture.ShownShare{Nodes: 3, RPS: 30, MaxConcurrent: 2}) || got.RPS.Configured != 10 || got.RPS.Effective != 10 ||
			got.MaxConcurrent.Configured != 1 {
			t.Errorf("shown as %+v, shared %+v", got, got.Shared)
		}
		if rps, slots := r.Node.Gauge("aquifer_target_rps_configured"), r.Node.Gauge("aquifer_target_max_concurrent"); rps < 10 || slots < 1 {
			t.Errorf("the gauges are at %v and %v", rps, slots)
		}
		// An override applies only to the node that receives it.
		r.Override(http.MethodPut, "/targets/target.test/limits", `{"rps": 24}`)
		if got := r.TargetView(); got.RPS.Configured != 24 || got.MaxConcurrent.Configured != 1 || got.Shared.RPS != 30 {
			t.Errorf("with an override shown as %+v", got)
		}
		r.Override(http.MethodPut, "/targets/target.test/limits", `{"max_concurrent": 2}`)
		if got := r.TargetView(); got.RPS.Configured != 10 || got.MaxConcurrent.Configured != 2 {
			t.Errorf("with another override shown as %+v", got)
		}
		for _, n := range r.Nodes {
			n.KeepsWork = false
		}
		r.Idle()
	}, fixture.Shares(30, 2))
}

// A node outside a cluster gets the whole shared limit.
func TestSharedLimitOfASingleNode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 200 {
			s.Submit()
		}
		if n := s.Between(3 * time.Second); n < 88 || n > 92 {
			t.Errorf("%d calls in 3 s at 30 a second", n)
		}
		if got := s.TargetView(); got.Shared == nil || *got.Shared != (fixture.ShownShare{Nodes: 1, RPS: 30, MaxConcurrent: 30}) || got.RPS.Configured != 30 {
			t.Errorf("shown as %+v", got)
		}
	}, fixture.Shares(30, 30))
}
