package loopback_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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

func TestTakeoverEndsTheBatchOfADeletedUser(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	withRoute := func(name string) *testNode {
		n := w.node(name, append(replicates(), "AQUIFER_TAKEOVER_SECONDS=3600", "AQUIFER_SHUTDOWN_KEEP_BACKLOG=true")...)
		n.stop()
		n.cfg.Routes = map[string]node.Route{"api": {URL: w.target.URL, LocalBatches: true}}
		n.cfg.Targets.Default.RPS = 1
		n.start()
		return n
	}
	a := withRoute("a")
	post := func(path, contentType, body string) (created struct{ ID string }) {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, a.url+"/via/api/v1"+path, strings.NewReader(body))
		r.Header = http.Header{"Content-Type": {contentType}, "X-Aqueduct-User-Id": {"ada"}}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if err := json.NewDecoder(resp.Body).Decode(&created); err != nil || created.ID == "" {
			t.Fatalf("%s got %d: %v", path, resp.StatusCode, err)
		}
		return created
	}
	file := post("/files", fixture.FormType, fixture.FormOf("purpose", "batch", "file", fixture.NumberedLines(100)))
	post("/batches", "application/json", fixture.CreationOf(file.ID, ""))
	a.stop()
	b := withRoute("b")
	until(t, `"operation_id"`, func() string { return b.do(http.MethodDelete, "/users/ada", "").body })
	until(t, `"jobs"`, func() string { return b.do(http.MethodPost, "/cluster/takeover/a", "").body })
	// Only the tombstones of the file and the batch stay.
	until(t, "[2]", func() string {
		names, _ := w.Do("KEYS", "*job:*").AsStrSlice()
		return fmt.Sprint([]int{len(names)})
	})
	if got := b.do(http.MethodGet, "/batches?user_id=ada", ""); got.code != http.StatusOK || strings.Contains(got.body, "batch_aq") {
		t.Errorf("got %d %s", got.code, got.body)
	}
}
