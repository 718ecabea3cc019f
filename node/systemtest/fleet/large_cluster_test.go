package fleet_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A job and a poll for its result must not reach more nodes in a larger cluster.
func TestRequestsBetweenNodesDoNotGrowWithTheCluster(t *testing.T) {
	fixture.RunCluster(t, "static", 6, func(t *testing.T, r *fixture.Cluster) {
		<-time.After(3 * time.Second) // the nodes exchange their summaries
		lookups := func() (sum float64) {
			for _, n := range r.Nodes {
				sum += n.Gauge("aquifer_cluster_key_lookups_total")
			}
			return sum
		}
		sub := r.Submission()
		r.Settled(r.SubmitAt(r.Nodes[0], sub))
		if got := lookups(); got < 2 || got > 3 {
			t.Errorf("a user's first job caused %v key lookups, want one for each witness", got)
		}

		var polls atomic.Int64
		r.Net.Tap(func(s nodetest.Traffic) {
			if strings.HasPrefix(string(s.Data), "GET /results") && strings.HasPrefix(s.From, "node-") {
				polls.Add(1)
			}
		})
		for _, n := range r.Nodes {
			r.Node = n
			for key, want := range map[string]int{sub.IdempotentKey: http.StatusOK, "missing": http.StatusNotFound} {
				status, _, body := r.Send(http.MethodGet, "/results?user_id=user&idempotent_key="+key, nil, nil)
				if sent := polls.Swap(0); status != want || sent > 2 { // a miss is looked up twice
					t.Errorf("%s at %s: %d %s after %d requests to other nodes", key, n.Name, status, body, sent)
				}
			}
		}
	})
}
