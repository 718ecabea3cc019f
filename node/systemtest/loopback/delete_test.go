package loopback_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func replicates() []string {
	return []string{"AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32)}
}

// finish runs a job without a webhook, and returns its ID.
func (w *valkeyFixture) finish(n *testNode, user string) string {
	w.t.Helper()
	body := fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"POST","url":%q}`, user, w.target.URL)
	id := n.do(http.MethodPost, "/jobs", body).got.JobID
	until(w.t, `"status":"completed"`, func() string { return n.do(http.MethodGet, "/jobs/"+id, "").body })
	return id
}

func (w *valkeyFixture) wantNoTraceOfJobs() {
	w.t.Helper()
	for _, pattern := range []string{"aqueduct:idempotency:" + strings.Repeat("[0-9a-f]", 8) + "*", "aqueduct:result:*", "*job:*", "*key:*"} {
		if names, err := w.Do("KEYS", pattern).AsStrSlice(); err != nil || len(names) > 0 {
			w.t.Errorf("Valkey has %v, error %v", names, err)
		}
	}
}

func TestDeletionLeavesNothingInValkey(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	n := w.node("a", replicates()...)
	for _, user := range []string{"u", "u", "user:with:a:mirror"} {
		if got := n.do(http.MethodDelete, "/jobs/"+w.finish(n, user), ""); got.code != http.StatusOK {
			t.Fatalf("got %d %s", got.code, got.body)
		}
		w.wantNoTraceOfJobs()
	}
	if n.stop(); w.calls.Load() != 3 {
		t.Errorf("the target got %d requests for 3 jobs", w.calls.Load())
	}
	w.wantNoTraceOfJobs()
}

func TestDeletionKeepsTheSharedKeyOfANewerJob(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a, b := w.node("a"), w.node("b")
	older := w.finish(a, "u")
	w.awaitValue(entryKey("k"), `"completed"`)
	w.Do("DEL", entryKey("k"), resultKey("k")) // as their expiry does
	newer := w.finish(b, "u")
	w.awaitValue(entryKey("k"), `"completed"`)
	got := a.do(http.MethodDelete, "/jobs/"+older, "")
	if got.code != http.StatusOK || !strings.Contains(w.Get(entryKey("k")), newer) || !strings.Contains(w.Get(resultKey("k")), newer) {
		t.Errorf("got %d %s, and Valkey has %q", got.code, got.body, w.Get(entryKey("k")))
	}
}

func TestJobStaysWhileItsValuesInValkeyCannotBeDeleted(t *testing.T) {
	t.Parallel()
	onlyCopies := append(replicates(), "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=false", "AQUIFER_REMOTE_RESULT_ENABLED=false")
	for name, environ := range map[string][]string{"shared idempotency": nil, "replication": onlyCopies} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newValkeyFixture(t)
			n := w.node("a", environ...)
			path := "/jobs/" + w.finish(n, "u")
			w.Pause()
			got := n.do(http.MethodDelete, path, "")
			w.Resume()
			if got.code != http.StatusServiceUnavailable || !strings.Contains(got.body, "Valkey") {
				t.Errorf("got %d %s", got.code, got.body)
			}
			until(t, `"deleted":true`, func() string { return n.do(http.MethodDelete, path, "").body })
			w.wantNoTraceOfJobs()
		})
	}
}

func TestDeletionNamesAStoppedNodeWhoseCopiesAreInValkey(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	environ := append(replicates(), "AQUIFER_TAKEOVER_SECONDS=3600")
	a := w.node("a", environ...)
	w.finish(a, "u")
	a.stop()
	b := w.node("b", environ...)
	until(t, `"node_id":"a"`, func() string { return b.do(http.MethodDelete, "/jobs?all=true", "").body })
}

func TestDeletingAUserLeavesNothingInValkey(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	n := w.node("a", replicates()...)
	w.finish(n, "u")
	delayed := `{"user_id":"u","idempotent_key":"later","method":"POST","url":%q,"delay_ms":3600000,"webhook_url":"session:chat?user_id=u"}`
	n.do(http.MethodPost, "/jobs", fmt.Sprintf(delayed, w.target.URL))
	if got := n.do(http.MethodDelete, "/users/u", ""); !strings.Contains(got.body, `"jobs":2,`) || strings.Contains(got.body, "skipped") {
		t.Fatalf("got %d %s", got.code, got.body)
	}
	w.wantNoTraceOfJobs()
	n.stop()
	w.wantNoTraceOfJobs()
}
