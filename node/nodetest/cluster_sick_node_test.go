package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func safeCall(sub *client.Submission) { sub.Method, sub.WebhookURL, sub.Body = "GET", "", nil }

// withBusyPeer runs a test on two nodes. The second owns the tenant, and has one of its jobs.
func withBusyPeer(t *testing.T, scene func(t *testing.T, r *testCluster, held client.Submission, id string)) {
	t.Helper()
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		held := r.submission(user(r.tenantOf(r.nodes[1])))
		id := r.submitAt(r.node, held)
		time.Sleep(5 * time.Second)
		scene(t, r, held, id)
		r.idle()
	}, route(0))
}

func (r *testCluster) wantProxied(sub client.Submission, status int, within time.Duration) {
	r.t.Helper()
	start := time.Now()
	if got := r.callWith(callOf(sub)); got.status != status || time.Since(start) > within {
		r.t.Errorf("%s with webhook %q got %d after %v, want %d within %v", sub.Method, sub.WebhookURL, got.status, time.Since(start), status, within)
	}
}

func TestOnlySafeCallsPassASilentHolder(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *testCluster, held client.Submission, id string) {
		const prompt = 100 * time.Millisecond
		tenant := user(held.UserID)
		r.cut(r.nodes[1], true)
		r.wantProxied(r.submission(tenant, safeCall), http.StatusOK, 2*time.Second+prompt)
		r.wantProxied(r.submission(tenant, safeCall), http.StatusOK, prompt)
		r.startViaRequest("GET", "/via/api/page", "", "X-Aqueduct-User-Id", held.UserID, "Idempotency-Key", "page").want(t, 200, "")
		time.Sleep(2500 * time.Millisecond) // other keys wait out a brief pause
		r.wantProxied(r.submission(tenant, safeCall, func(s *client.Submission) { s.Method = "PUT" }), http.StatusServiceUnavailable, prompt)
		r.wantProxied(r.submission(tenant, func(s *client.Submission) { s.Method = "GET" }), http.StatusServiceUnavailable, prompt)
		r.cut(r.nodes[1], false)
		time.Sleep(2 * time.Second)
		wantDuplicate(t, r.node, held, id, "completed")
	})
}

func TestSentJobWaitsForASilentOwner(t *testing.T) {
	withBusyPeer(t, func(_ *testing.T, r *testCluster, held client.Submission, _ string) {
		r.cut(r.nodes[1], true)
		time.AfterFunc(4*time.Second, func() { r.cut(r.nodes[1], false) })
		r.submit(user(held.UserID))
		r.idle()
		r.wantTargetRequests(2)
	})
}

func TestNodeWithAFullDiskPassesNewKeysOn(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *testCluster, held client.Submission, id string) {
		full := r.nodes[1]
		full.Disk.Resize(full.Disk.Used())
		time.Sleep(3 * time.Second)
		passed := r.submission(user(held.UserID))
		got, err := full.Client().Submit(t.Context(), passed)
		if err != nil {
			t.Error(err)
		}
		r.wantProxied(r.submission(user(held.UserID)), http.StatusOK, time.Second)
		r.startVia("X-Aqueduct-User-Id", held.UserID).want(t, 200, "")
		wantDuplicate(t, r.node, held, id, "completed")
		full.Disk.Resize(nodetest.DiskSize)
		time.Sleep(time.Minute)
		wantDuplicate(t, full, passed, got.JobID, "completed")
	})
}

func TestNodeWithAStalledDiskKeepsOnlyTheKeyThatItIsWriting(t *testing.T) {
	withBusyPeer(t, func(t *testing.T, r *testCluster, held client.Submission, _ string) {
		time.Sleep(2 * time.Minute) // the first purge would wait for the sync on a mutex, which stops virtual time
		r.nodes[1].Disk.Stick(true)
		begun, ids := r.submission(user(held.UserID)), make(chan string)
		go func() { ids <- r.submitAt(r.node, begun) }()
		time.Sleep(3 * time.Second)
		go func() { ids <- r.submitAt(r.node, begun) }()
		r.wantProxied(r.submission(user(held.UserID)), http.StatusOK, time.Second)
		time.Sleep(time.Second)
		r.nodes[1].Disk.Stick(false)
		if first, second := <-ids, <-ids; first != second {
			t.Errorf("one key has the jobs %s and %s", first, second)
		}
	})
}
