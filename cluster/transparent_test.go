package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// forward passes a transparent call to node-0's forwarder, and returns the result of ToOwner.
func (w *testCluster) forward(t *testing.T, c cluster.Call) int {
	c.Transparent = true
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/jobs", http.NoBody)
	return w.nodes["node-0"].forwarder.ToOwner(httptest.NewRecorder(), r, c)
}

func TestCallStaysLocalWhenTooManyWait(t *testing.T) {
	limit := func(_ string, c *cluster.ForwarderConfig) { c.MaxWaitingBytes = 10 }
	withClusterConfig(t, 2, limit, func(t *testing.T, w *testCluster) {
		tenant, body := w.tenantRanked("node-1"), []byte("body")
		keyed := http.Header{"Idempotency-Key": {"k"}}
		w.nodes["node-1"].hold(time.Second)
		go w.forward(t, cluster.Call{Key: tenant, Body: body})
		synctest.Wait()
		for name, c := range map[string]struct {
			call cluster.Call
			want int
		}{
			"no idempotency key": {cluster.Call{Key: tenant, Body: body}, 0},
			"idempotency key":    {cluster.Call{Key: tenant, Body: body, Header: keyed}, http.StatusServiceUnavailable},
			"any member":         {cluster.Call{Key: tenant, Body: body, Header: keyed, AnyMember: true}, 0},
		} {
			if got := w.forward(t, c.call); got != c.want {
				t.Errorf("%s: got %d, want %d", name, got, c.want)
			}
		}
		time.Sleep(2 * time.Second)
	})
}

// A node of the previous release chooses the owner of a route's call by its user.
func TestCallForAnyMemberStaysLocalIfTheNodesDisagree(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, w *testCluster) {
		call := cluster.Call{Key: w.tenantRanked("node-1"), Header: http.Header{"X-Tenant": {w.tenantRanked("node-0")}}, AnyMember: true}
		if got := w.forward(t, call); got != 0 {
			t.Errorf("got %d", got)
		}
	})
}
