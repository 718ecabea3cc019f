package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		a := startModelServer(r.Stage, "a.test", 5*time.Second, nil)
		startModelServer(r.Stage, "b.test", time.Second, nil)
		time.Sleep(10 * time.Second)
		other := r.Nodes[0]
		r.Node = r.Nodes[1]
		if fixture.ServedBy(t, r.StartChats(1, "m")) == r.Node.Name {
			other, r.Node = r.Node, other
		}
		calls := r.StartChats(30, "m")
		time.Sleep(2 * time.Second)
		got := setPaused(t, r.Node, "a", true).Backends[0]
		before := a.served.Load()
		if got.State != "draining" || got.InFlight != a.Open() {
			t.Errorf("got %+v with %d in flight", got, a.Open())
		}
		fixture.Slowest(t, calls)
		time.Sleep(2 * time.Second)
		if list, _ := r.Node.Client().ListTargets(t.Context()); list.Backends[0].State != "paused" || a.served.Load() != before {
			t.Errorf("got %+v, and %d more calls", list.Backends, a.served.Load()-before)
		}

		other.Stop()
		setPaused(t, r.Node, "a", false)
		setPaused(t, r.Node, "http://b.test/", true)
		other.Start()
		time.Sleep(2 * time.Second)
		for _, n := range r.Nodes {
			n.Stop()
		}
		other.Start()
		r.Node = other
		time.Sleep(time.Minute)
		for _, c := range r.StartChats(8, "m") {
			c.Want(t, 200, "a.test")
		}
	}, fixture.RouteWith(backendA, backendB))
}

func TestCallWaitsOnlyIfItNeedsAPausedBackend(t *testing.T) {
	expensive := node.Backend{Name: "b", URL: "http://b.test", SpillAfter: time.Minute, Models: map[string]string{"m": "m"}}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", 0, nil)
		startModelServer(s, "b.test", 0, nil)
		setPaused(t, s.Node, "a", true)
		waiting := append(s.StartChats(2, "only-at-a"), s.StartChats(2, "m", "X-Aqueduct-Priority", "low", "X-Aqueduct-User-Id", "nightly")...)
		time.Sleep(time.Second)
		if took := fixture.Slowest(t, s.StartChats(4, "m")); took > time.Second {
			t.Errorf("the calls spilled after %v", took)
		}
		setPaused(t, s.Node, "b", true)
		waiting = append(waiting, s.StartChats(2, "m")...)
		time.Sleep(30 * time.Second)
		setPaused(t, s.Node, "a", false)
		for _, c := range waiting {
			if took := c.Want(t, 200, "a.test").Took; took < 30*time.Second || took > 33*time.Second {
				t.Errorf("a call took %v", took)
			}
		}
	}, fixture.RouteWith(backendA, expensive))
}

func TestUnknownModelDoesNotWaitForAPausedBackend(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", 0, nil)
		s.Fleet.Target("b.test").Reply(nodetest.Status(http.StatusNotFound).Body(`{"error":{"code":"model_not_found"}}`))
		setPaused(t, s.Node, "a", true)
		for range 2 {
			if took := s.StartChats(1, "typo")[0].Want(t, http.StatusNotFound, "").Took; took > time.Second {
				t.Errorf("the error took %v", took)
			}
		}
	}, fixture.RouteWith(backendA, backendB))
}

func TestRouteNameWinsOverBackendName(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		if got := setPaused(t, s.Node, "api", true); got.Backends != nil || got.Targets[0].Host != "pool@api" {
			t.Errorf("got %+v", got)
		}
		if got, err := s.Node.Client().SetPaused(t.Context(), "api", "api", true); len(got.Backends) != 1 {
			t.Errorf("within the route: got %+v, %v", got, err)
		}
	}, fixture.RouteWith(node.Backend{Name: "api", URL: "http://target.test"}))
}

func TestRouteIsPausedOnEveryNode(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		a := startModelServer(r.Stage, "a.test", 5*time.Second, nil)
		time.Sleep(10 * time.Second)
		r.Node = r.Nodes[1]
		if fixture.ServedBy(t, r.StartChats(1, "m")) == r.Node.Name {
			r.Node = r.Nodes[0]
		}
		calls := r.StartChats(1, "m")
		time.Sleep(time.Second)
		if got := setPaused(t, r.Node, "api", true).Backends; len(got) != 1 || got[0].State != "draining" || got[0].InFlight != 1 {
			t.Errorf("got %+v, want the owner's call in flight", got)
		}
		before := a.served.Load()
		calls = append(calls, r.StartChats(2, "m")...)
		time.Sleep(10 * time.Second)
		if sent := a.served.Load() - before; sent != 0 {
			t.Errorf("the paused route sent %d calls", sent)
		}
		setPaused(t, r.Node, "pool@api", false) // as the console does
		for _, c := range calls {
			c.Want(t, 200, "a.test")
		}
	}, fixture.RouteWith(backendA))
}
