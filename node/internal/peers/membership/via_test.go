package membership

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// placeFunc is a Placement that only implements Place.
type placeFunc struct {
	cluster.Placement
	place func() cluster.Member
}

func (p placeFunc) Place(context.Context, string, func() []cluster.Member) (cluster.Member, bool) {
	return p.place(), true
}

// The call may repeat one that the node still runs, and the next owner would run it again.
func TestOwnerKeepsAForwardedCallAsItStartsToDrain(t *testing.T) {
	self := cluster.Member{ID: "a", Address: "http://a", State: cluster.Active}
	peer := cluster.Member{ID: "b", Address: "http://b", State: cluster.Active}
	for name, duringLookup := range map[string]bool{"before the announcement": false, "during the owner lookup": true} {
		t.Run(name, func(t *testing.T) {
			view, err := cluster.NewStatic(self, []cluster.Member{peer})
			if err != nil {
				t.Fatal(err)
			}
			place := func() cluster.Member {
				if !duringLookup {
					return self
				}
				if err := view.Announce(t.Context(), cluster.Draining); err != nil {
					t.Error(err)
				}
				return peer
			}
			owners := cluster.NewOwners(cluster.OwnersConfig{View: view, Placement: placeFunc{place: place}})
			c := &Cluster{
				cfg: Config{
					Draining: func() bool { return !duringLookup }, OwnedTarget: func(string) string { return "" },
					PassesOn: func(context.Context, *job.Request) bool { return false },
				},
				forwarder: cluster.NewForwarder(cluster.ForwarderConfig{Owners: owners}),
			}
			status := -1
			serve := func(w http.ResponseWriter, r *http.Request) { status = c.ViaOwner(w, r, &job.Request{UserID: "u"}, 0) }
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/via/api", nil)
			r.Header.Set("X-Aquifer-Cluster-Forwarded", "true")
			r.Header.Set("X-Aquifer-Cluster-Tried", "-")
			cluster.NewGate(http.HandlerFunc(serve), cluster.GateConfig{}).ServeHTTP(w, r)
			if status != 0 || w.Header().Get(cluster.OwnerHeader) != self.ID {
				t.Errorf("got %d %v %s, want the node to keep the call", status, w.Header(), w.Body)
			}
		})
	}
}

func TestLoopbackBackendIsAnotherServerAtEachMachine(t *testing.T) {
	for _, c := range []struct {
		self, backend string
		want          bool
	}{
		{"http://10.0.0.1:8080", "http://localhost:3000/mcp", true},
		{"http://10.0.0.1:8080", "http://app.internal/mcp", false},
		{"http://127.0.0.1:8080", "http://localhost:3000/mcp", false},
	} {
		view, err := cluster.NewStatic(cluster.Member{ID: "a", Address: c.self, State: cluster.Active}, nil)
		if err != nil {
			t.Fatal(err)
		}
		members := &Cluster{cfg: Config{
			RouteOwners: routeowner.New(routeowner.Config{}),
			PlainBasis:  func(string) congestion.Basis { return congestion.PingsAlone },
		}}
		members.source.view = view
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/mcp", nil)
		r.Header.Set("Accept", "application/json, text/event-stream")
		q := &job.Request{URL: c.backend, Body: []byte(`{"jsonrpc":"2.0","id":1,"method":"initialize"}`)}
		if got := members.needsOwner(r, q); got != c.want {
			t.Errorf("%s at %s: the start of an MCP session needs the owner: %v", c.backend, c.self, got)
		}
		r.Header.Del("Accept")
		if got := members.needsOwner(r, q); got != c.want {
			t.Errorf("%s at %s: a plain call needs the owner: %v", c.backend, c.self, got)
		}
		if q.Web = true; members.needsOwner(r, q) {
			t.Errorf("%s at %s: a web request needs the owner", c.backend, c.self)
		}
	}
}
