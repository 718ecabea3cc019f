package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

var (
	backendA = node.Backend{Name: "a", URL: "http://a.test", MaxConcurrent: 6}
	backendB = node.Backend{Name: "b", URL: "http://b.test", MaxConcurrent: 6}
)

func setPaused(t *testing.T, n *nodetest.Node, name string, paused bool) client.TargetList {
	t.Helper()
	list, err := n.Client().SetPaused(t.Context(), name, "", paused)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestBackendDrainsOnEveryNode(t *testing.T) {
	runCluster(t, "gossip", 3, func(t *testing.T, r *testCluster) {
		a := r.startModelServer("a.test", 5*time.Second, nil)
		r.startModelServer("b.test", time.Second, nil)
		time.Sleep(10 * time.Second)
		other := r.nodes[0]
		r.node = r.nodes[1]
		if servedBy(t, r.startChats(1, "m")) == r.node.Name {
			other, r.node = r.node, other
		}
		calls := r.startChats(30, "m")
		time.Sleep(2 * time.Second)
		got := setPaused(t, r.node, "a", true).Backends[0]
		before := a.served.Load()
		if got.State != "draining" || got.InFlight != a.Open() {
			t.Errorf("got %+v with %d in flight", got, a.Open())
		}
		slowest(t, calls)
		time.Sleep(2 * time.Second)
		if list, _ := r.node.Client().ListTargets(t.Context()); list.Backends[0].State != "paused" || a.served.Load() != before {
			t.Errorf("got %+v, and %d more calls", list.Backends, a.served.Load()-before)
		}

		other.Stop()
		setPaused(t, r.node, "a", false)
		setPaused(t, r.node, "http://b.test/", true)
		other.Start()
		time.Sleep(2 * time.Second)
		for _, n := range r.nodes {
			n.Stop()
		}
		other.Start()
		r.node = other
		time.Sleep(time.Minute)
		for _, c := range r.startChats(8, "m") {
			c.want(t, 200, "a.test")
		}
	}, listing(backendA, backendB))
}

func TestCallWaitsOnlyIfItNeedsAPausedBackend(t *testing.T) {
	expensive := node.Backend{Name: "b", URL: "http://b.test", SpillAfter: time.Minute, Models: map[string]string{"m": "m"}}
	play(t, func(t *testing.T, s *stage) {
		s.startModelServer("a.test", 0, nil)
		s.startModelServer("b.test", 0, nil)
		setPaused(t, s.node, "a", true)
		waiting := append(s.startChats(2, "only-at-a"), s.startChats(2, "m", "X-Aqueduct-Priority", "low", "X-Aqueduct-User-Id", "nightly")...)
		time.Sleep(time.Second)
		if took := slowest(t, s.startChats(4, "m")); took > time.Second {
			t.Errorf("the calls spilled after %v", took)
		}
		setPaused(t, s.node, "b", true)
		waiting = append(waiting, s.startChats(2, "m")...)
		time.Sleep(30 * time.Second)
		setPaused(t, s.node, "a", false)
		for _, c := range waiting {
			if took := c.want(t, 200, "a.test").took; took < 30*time.Second || took > 33*time.Second {
				t.Errorf("a call took %v", took)
			}
		}
	}, listing(backendA, expensive))
}

func TestUnknownModelDoesNotWaitForAPausedBackend(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.startModelServer("a.test", 0, nil)
		s.Target("b.test").Reply(nodetest.Status(http.StatusNotFound).Body(`{"error":{"code":"model_not_found"}}`))
		setPaused(t, s.node, "a", true)
		for range 2 {
			if took := s.startChats(1, "typo")[0].want(t, http.StatusNotFound, "").took; took > time.Second {
				t.Errorf("the error took %v", took)
			}
		}
	}, listing(backendA, backendB))
}

func TestRouteNameWinsOverBackendName(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		if got := setPaused(t, s.node, "api", true); got.Backends != nil || got.Targets[0].Host != "pool@api" {
			t.Errorf("got %+v", got)
		}
		if got, err := s.node.Client().SetPaused(t.Context(), "api", "api", true); len(got.Backends) != 1 {
			t.Errorf("within the route: got %+v, %v", got, err)
		}
	}, listing(node.Backend{Name: "api", URL: "http://target.test"}))
}

func TestRouteIsPausedOnEveryNode(t *testing.T) {
	runCluster(t, "gossip", 2, func(t *testing.T, r *testCluster) {
		a := r.startModelServer("a.test", 5*time.Second, nil)
		time.Sleep(10 * time.Second)
		r.node = r.nodes[1]
		if servedBy(t, r.startChats(1, "m")) == r.node.Name {
			r.node = r.nodes[0]
		}
		calls := r.startChats(1, "m")
		time.Sleep(time.Second)
		if got := setPaused(t, r.node, "api", true).Backends; len(got) != 1 || got[0].State != "draining" || got[0].InFlight != 1 {
			t.Errorf("got %+v, want the owner's call in flight", got)
		}
		before := a.served.Load()
		calls = append(calls, r.startChats(2, "m")...)
		time.Sleep(10 * time.Second)
		if sent := a.served.Load() - before; sent != 0 {
			t.Errorf("the paused route sent %d calls", sent)
		}
		setPaused(t, r.node, "pool@api", false) // as the console does
		for _, c := range calls {
			c.want(t, 200, "a.test")
		}
	}, listing(backendA))
}
