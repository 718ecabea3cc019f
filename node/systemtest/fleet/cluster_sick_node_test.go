package fleet_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func safeCall(sub *client.Submission) { sub.Method, sub.WebhookURL, sub.Body = "GET", "", nil }

// withBusyPeer runs a test on two nodes. The second owns the tenant, and has one of its jobs.
func withBusyPeer(t *testing.T, scene func(t *testing.T, r *fixture.Cluster, held client.Submission, id string)) {
	t.Helper()
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		held := r.Submission(fixture.User(r.TenantOf(r.Nodes[1])))
		id := r.SubmitAt(r.Node, held)
		time.Sleep(5 * time.Second)
		scene(t, r, held, id)
		r.Idle()
	}, fixture.Route(0))
}

func wantProxied(r *fixture.Cluster, sub client.Submission, status int, within time.Duration) {
	r.T.Helper()
	start := time.Now()
	if got := r.CallWith(fixture.CallOf(sub)); got.Status != status || time.Since(start) > within {
		r.T.Errorf("%s with webhook %q got %d after %v, want %d within %v", sub.Method, sub.WebhookURL, got.Status, time.Since(start), status, within)
	}
}

func TestOnlySafeCallsPassASilentHolder(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *fixture.Cluster, held client.Submission, id string) {
		const prompt = 100 * time.Millisecond
		tenant := fixture.User(held.UserID)
		r.Cut(r.Nodes[1], true)
		wantProxied(r, r.Submission(tenant, safeCall), http.StatusOK, 2*time.Second+prompt)
		wantProxied(r, r.Submission(tenant, safeCall), http.StatusOK, prompt)
		r.StartViaRequest("GET", "/via/api/page", "", "X-Aqueduct-User-Id", held.UserID, "Idempotency-Key", "page").Want(t, 200, "")
		time.Sleep(2500 * time.Millisecond) // other keys wait out a brief pause
		wantProxied(r, r.Submission(tenant, safeCall, func(s *client.Submission) { s.Method = "PUT" }), http.StatusServiceUnavailable, prompt)
		wantProxied(r, r.Submission(tenant, func(s *client.Submission) { s.Method = "GET" }), http.StatusServiceUnavailable, prompt)
		r.Cut(r.Nodes[1], false)
		time.Sleep(2 * time.Second)
		wantDuplicate(t, r.Node, held, id, "completed")
	})
}

func TestSentJobWaitsForASilentOwner(t *testing.T) {
	withBusyPeer(t, func(_ *testing.T, r *fixture.Cluster, held client.Submission, _ string) {
		r.Cut(r.Nodes[1], true)
		time.AfterFunc(4*time.Second, func() { r.Cut(r.Nodes[1], false) })
		r.Submit(fixture.User(held.UserID))
		r.Idle()
		r.WantTargetRequests(2)
	})
}

func TestNodeWithAFullDiskPassesNewKeysOn(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *fixture.Cluster, held client.Submission, id string) {
		full := r.Nodes[1]
		full.Disk.Resize(full.Disk.Used())
		time.Sleep(3 * time.Second)
		passed := r.Submission(fixture.User(held.UserID))
		got, err := full.Client().Submit(t.Context(), passed)
		if err != nil {
			t.Error(err)
		}
		wantProxied(r, r.Submission(fixture.User(held.UserID)), http.StatusOK, time.Second)
		r.StartVia("X-Aqueduct-User-Id", held.UserID).Want(t, 200, "")
		wantDuplicate(t, r.Node, held, id, "completed")
		full.Disk.Resize(nodetest.DiskSize)
		time.Sleep(time.Minute)
		wantDuplicate(t, full, passed, got.JobID, "completed")
	})
}

func TestNodeWithAStalledDiskKeepsOnlyTheKeyThatItIsWriting(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *fixture.Cluster, held client.Submission, _ string) {
		time.Sleep(2 * time.Minute) // the first purge would wait for the sync on a mutex, which stops virtual time
		r.Nodes[1].Disk.Stick(true)
		begun, ids := r.Submission(fixture.User(held.UserID)), make(chan string)
		go func() { ids <- r.SubmitAt(r.Node, begun) }()
		time.Sleep(3 * time.Second)
		go func() { ids <- r.SubmitAt(r.Node, begun) }()
		wantProxied(r, r.Submission(fixture.User(held.UserID)), http.StatusOK, time.Second)
		time.Sleep(time.Second)
		r.Nodes[1].Disk.Stick(false)
		if first, second := <-ids, <-ids; first != second {
			t.Errorf("one key has the jobs %s and %s", first, second)
		}
	})
}
