package nodetest_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// moveJobsToPeer submits a job in the owner's absence, so that the tenant's owner and the holder of its job differ.
func (r *testCluster) moveJobsToPeer(tenant string) (sub client.Submission, id string) {
	sub = r.submission(user(tenant))
	r.nodes[0].Stop()
	id = r.submitAt(r.nodes[1], sub)
	r.nodes[0].Start()
	<-time.After(10 * time.Second)
	return sub, id
}

func TestRepeatedKeyWaitsForAStalledPeer(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		sub, id := r.moveJobsToPeer(tenant)
		wantDuplicate(t, r.nodes[0], sub, id, "completed")
		r.cut(r.nodes[1], true)
		time.AfterFunc(4*time.Second, func() { r.cut(r.nodes[1], false) })
		wantDuplicate(t, r.nodes[0], sub, id, "completed")
	})
}

func TestEveryKindOfSubmissionGets503WhileItsKeyIsUnknown(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		sub, id := r.moveJobsToPeer(tenant)
		r.cut(r.nodes[1], true)
		want503 := func(name string, status int, header http.Header) {
			if status != http.StatusServiceUnavailable || header.Get("Retry-After") == "" {
				t.Errorf("%s got %d, Retry-After %q", name, status, header.Get("Retry-After"))
			}
		}
		var clients sync.WaitGroup
		clients.Go(func() {
			if got, err := r.node.Client().Submit(t.Context(), sub); err == nil {
				t.Errorf("a job got %+v", got)
			}
		})
		clients.Go(func() {
			if got, err := r.node.Client().SubmitBatch(t.Context(), []client.Submission{sub}); err != nil || got[0].Err == nil {
				t.Errorf("a batch got %+v, %v", got, err)
			}
		})
		clients.Go(func() {
			got := r.callWith(callOf(sub))
			want503("/proxy", got.status, got.header)
		})
		call := r.startVia("X-Aqueduct-User-Id", tenant, "Idempotency-Key", sub.IdempotentKey).wait()
		want503("a route", call.status, call.header)
		clients.Wait()

		r.cut(r.nodes[1], false)
		<-time.After(time.Second)
		wantDuplicate(t, r.nodes[0], sub, id, "completed")
		r.wantTargetRequests(1)
	}, route(0))
}

func TestStalledPeerDoesNotDelayOtherTenants(t *testing.T) {
	providers(t, 2, func(t *testing.T, r *testCluster) {
		var tenants []string
		for i := 0; len(tenants) < 20; i++ {
			if o, err := r.node.Client().Owner(t.Context(), fmt.Sprint("new-", i)); err == nil && o.Local {
				tenants = append(tenants, fmt.Sprint("new-", i))
			}
		}
		r.submitAt(r.nodes[1], r.submission(user(r.tenantOf(r.nodes[1]))))
		<-time.After(time.Second)
		r.cut(r.nodes[1], true)
		start := time.Now()
		for _, tenant := range tenants {
			r.submit(user(tenant))
		}
		if took := time.Since(start); took > 600*time.Millisecond {
			t.Errorf("%d new tenants waited for %v in all", len(tenants), took)
		}
		r.cut(r.nodes[1], false)
		r.idle()
	})
}

// The third node has neither the job nor a request of its tenant, and learns of the handoff at once.
func TestHandedOffKeyIsUnknownWhileItsNewHolderStalls(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		leaving := r.nodes[0]
		sub := r.submission(user(r.tenantOf(leaving)))
		r.settledAt(leaving, r.submitAt(leaving, sub))
		leaving.Stop()
		holder, third := r.nodes[1], r.nodes[2]
		if third.Gauge("aquifer_handoff_finished_jobs_total") > 0 {
			holder, third = third, holder
		}
		r.cut(holder, true)
		<-time.After(2 * time.Second) // the probe takes the open connection, so the forward fails over
		if got, err := third.Client().Submit(t.Context(), sub); err == nil {
			t.Errorf("got %+v", got)
		}
		r.cut(holder, false)
		r.idle()
		r.wantTargetRequests(1)
	})
}

func TestDeadHolderDoesNotStopItsTenants(t *testing.T) {
	for by, limit := range map[nodetest.Death]time.Duration{nodetest.ProcessDeath: 0, nodetest.PowerCut: 20 * time.Second} {
		t.Run(by.String(), func(t *testing.T) {
			pair(t, func(t *testing.T, r *testCluster, tenant string) {
				r.moveJobsToPeer(tenant)
				r.nodes[1].Kill(by)
				start := time.Now()
				r.submitAt(r.nodes[0], r.submission(user(tenant)))
				if took := time.Since(start); took > limit+100*time.Millisecond {
					t.Errorf("a new key waited for %v", took)
				}
				r.idle()
			})
		})
	}
}

func TestNodeThatStartsWhileAPeerStallsServesOtherTenants(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		tenant := r.tenantOf(r.node)
		r.node.Stop()
		r.cut(r.nodes[2], true)
		r.node.Start()
		<-time.After(time.Second)
		start := time.Now()
		r.submit(user(tenant))
		if took := time.Since(start); took > 600*time.Millisecond {
			t.Errorf("a new key waited for %v", took)
		}
		r.cut(r.nodes[2], false)
		r.idle()
	})
}
