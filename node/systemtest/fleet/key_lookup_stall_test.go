package fleet_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// moveJobsToPeer submits a job in the owner's absence, so that the tenant's owner and the holder of its job differ.
// Its pending webhook keeps it from returning for 12 s.
func moveJobsToPeer(r *fixture.Cluster, tenant string) (sub client.Submission, id string) {
	sub = r.Submission(fixture.User(tenant))
	r.Nodes[0].Stop()
	r.Receiver.Reply(nodetest.Status(503).With("Retry-After", "12"), nodetest.Status(200))
	id = r.SubmitAt(r.Nodes[1], sub)
	r.Nodes[0].Start()
	<-time.After(10 * time.Second)
	return sub, id
}

func TestRepeatedKeyWaitsForAStalledPeer(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		sub, id := moveJobsToPeer(r, tenant)
		wantDuplicate(t, r.Nodes[0], sub, id, "completed")
		r.Cut(r.Nodes[1], true)
		time.AfterFunc(4*time.Second, func() { r.Cut(r.Nodes[1], false) })
		wantDuplicate(t, r.Nodes[0], sub, id, "completed")
	})
}

func TestEveryKindOfSubmissionGets503WhileItsKeyIsUnknown(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		sub, id := moveJobsToPeer(r, tenant)
		r.Cut(r.Nodes[1], true)
		want503 := func(name string, status int, header http.Header) {
			if status != http.StatusServiceUnavailable || header.Get("Retry-After") == "" {
				t.Errorf("%s got %d, Retry-After %q", name, status, header.Get("Retry-After"))
			}
		}
		var clients sync.WaitGroup
		clients.Go(func() {
			if got, err := r.Node.Client().Submit(t.Context(), sub); err == nil {
				t.Errorf("a job got %+v", got)
			}
		})
		clients.Go(func() {
			if got, err := r.Node.Client().SubmitBatch(t.Context(), []client.Submission{sub}); err != nil || got[0].Err == nil {
				t.Errorf("a batch got %+v, %v", got, err)
			}
		})
		clients.Go(func() {
			got := r.CallWith(fixture.CallOf(sub))
			want503("/proxy", got.Status, got.Header)
		})
		call := r.StartVia("X-Aqueduct-User-Id", tenant, "Idempotency-Key", sub.IdempotentKey).Wait()
		want503("a route", call.Status, call.Header)
		clients.Wait()

		r.Cut(r.Nodes[1], false)
		<-time.After(time.Second)
		wantDuplicate(t, r.Nodes[0], sub, id, "completed")
		r.WantTargetRequests(1)
	}, fixture.Route(0), fixture.WithoutCopies)
}

func TestStalledPeerDoesNotDelayOtherTenants(t *testing.T) {
	fixture.RunWithEachProvider(t, 2, func(t *testing.T, r *fixture.Cluster) {
		var tenants []string
		for i := 0; len(tenants) < 20; i++ {
			if o, err := r.Node.Client().Owner(t.Context(), fmt.Sprint("new-", i)); err == nil && o.Local {
				tenants = append(tenants, fmt.Sprint("new-", i))
			}
		}
		r.SubmitAt(r.Nodes[1], r.Submission(fixture.User(r.TenantOf(r.Nodes[1]))))
		<-time.After(time.Second)
		r.Cut(r.Nodes[1], true)
		start := time.Now()
		for _, tenant := range tenants {
			r.Submit(fixture.User(tenant))
		}
		if took := time.Since(start); took > 600*time.Millisecond {
			t.Errorf("%d new tenants waited for %v in all", len(tenants), took)
		}
		r.Cut(r.Nodes[1], false)
		r.Idle()
	})
}

// The third node has neither the job nor a request of its tenant, and learns of the handoff at once.
func TestHandedOffKeyIsUnknownWhileItsNewHolderStalls(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		leaving := r.Nodes[0]
		sub := r.Submission(fixture.User(r.TenantOf(leaving)))
		settledAt(r, leaving, r.SubmitAt(leaving, sub))
		leaving.Stop()
		holder, third := r.Nodes[1], r.Nodes[2]
		if third.Gauge("aquifer_handoff_finished_jobs_total") > 0 {
			holder, third = third, holder
		}
		r.Cut(holder, true)
		<-time.After(2 * time.Second)                                                          // the probe takes the open connection, so the forward fails over
		if got, err := third.Client().Submit(t.Context(), sub); err == nil && !got.Duplicate { // a copy may answer
			t.Errorf("got %+v", got)
		}
		r.Cut(holder, false)
		r.Idle()
		r.WantTargetRequests(1)
	})
}

func TestDeadHolderDoesNotStopItsTenants(t *testing.T) {
	for by, limit := range map[nodetest.Death]time.Duration{nodetest.ProcessDeath: 0, nodetest.PowerCut: 20 * time.Second} {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				moveJobsToPeer(r, tenant)
				r.Nodes[1].Kill(by)
				start := time.Now()
				r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
				if took := time.Since(start); took > limit+100*time.Millisecond {
					t.Errorf("a new key waited for %v", took)
				}
				r.Idle()
			})
		})
	}
}

func TestNodeThatStartsWhileAPeerStallsServesOtherTenants(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		tenant := r.TenantOf(r.Node)
		r.Node.Stop()
		r.Cut(r.Nodes[2], true)
		r.Node.Start()
		<-time.After(time.Second)
		start := time.Now()
		r.Submit(fixture.User(tenant))
		if took := time.Since(start); took > 600*time.Millisecond {
			t.Errorf("a new key waited for %v", took)
		}
		r.Cut(r.Nodes[2], false)
		r.Idle()
	})
}
