package loopback_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// valkeyFaults returns the ways in which Valkey can fail, each with the function that repairs it.
func valkeyFaults() map[string]func(*valkeyFixture) (repair func()) {
	return map[string]func(*valkeyFixture) func(){
		"paused":  func(w *valkeyFixture) func() { w.Pause(); return w.Resume },
		"killed":  func(w *valkeyFixture) func() { w.Kill(); return w.Restart },
		"emptied": func(w *valkeyFixture) func() { w.Do("FLUSHALL"); return func() {} },
	}
}

// awaitMarkers waits until n nodes can detect a data loss.
func (w *valkeyFixture) awaitMarkers(n int) {
	w.t.Helper()
	until(w.t, fmt.Sprint(n), func() string {
		names, _ := w.Do("KEYS", "*:mark:*").AsStrSlice()
		return fmt.Sprint(len(names))
	})
}

func TestValkeyFaultRepeatsNoKeyBetweenSeparateNodes(t *testing.T) {
	t.Parallel()
	for name, fail := range valkeyFaults() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newValkeyFixture(t)
			a, b := w.node("a"), w.node("b", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=25")
			w.awaitMarkers(2)
			var id string
			until(t, "job_id", func() string { got := w.submit(a, "k", "/"); id = got.got.JobID; return got.body })
			until(t, `"state":"delivered"`, func() string { return a.do(http.MethodGet, "/jobs/"+id, "").body })
			w.awaitValue(entryKey("k"), `"completed"`)

			repair := fail(w)
			if got := w.submit(b, "k", "/"); got.code != http.StatusServiceUnavailable && got.got.JobID != id {
				t.Errorf("during the fault: got %d %s", got.code, got.body)
			}
			repair()
			w.awaitValue(entryKey("k"), id)
			until(t, id, func() string { return w.submit(b, "k", "/").body })
			if got := w.calls.Load(); got != 1 {
				t.Errorf("%d requests", got)
			}
		})
	}
}

func TestClusterAsksItsMembersDuringAValkeyFault(t *testing.T) {
	t.Parallel()
	for name, fail := range valkeyFaults() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newValkeyFixture(t)
			at := map[string]string{}
			for _, id := range []string{"a", "b"} {
				at[id] = fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t))
			}
			member := func(id string) *testNode {
				return w.node(id, "AQUIFER_LISTEN="+at[id], "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID="+id,
					"AQUIFER_CLUSTER_SELF_ADDR=http://"+at[id], "AQUIFER_CLUSTER_MEMBERS=a=http://"+at["a"]+",b=http://"+at["b"],
					"AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=25")
			}
			holder := member("a")
			id := w.submit(holder, "k", "/").got.JobID
			owner := member("b")
			until(t, `"local":true`, func() string { return owner.do(http.MethodGet, "/cluster/owner?user_id=u", "").body })

			defer fail(w)()
			if got := w.submit(owner, "k", "/"); got.code != http.StatusOK || got.got.JobID != id {
				t.Errorf("a repeated key got %d %s", got.code, got.body)
			}
			if got := w.submit(owner, "new", "/"); got.code != http.StatusCreated {
				t.Errorf("a new key got %d %s", got.code, got.body)
			}
		})
	}
}
