package membership

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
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
