package loopback_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestCancellationByFilterReportsJobsWhoseCopiesItHasNotReached(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	n := w.node("a", replicates()...)
	const delayed = `{"user_id":"u","idempotent_key":"k","method":"POST","url":%q,"delay_ms":3600000}`
	id := n.do(http.MethodPost, "/jobs", fmt.Sprintf(delayed, w.target.URL)).got.JobID
	w.Pause()
	got := n.do(http.MethodPost, "/jobs/cancel?all=true", "")
	w.Resume()
	for _, want := range []string{`"cancelled":["` + id, `"node_id":"a"`, "their copies are not yet", `"may_still_run":true`} {
		if got.code != http.StatusOK || !strings.Contains(got.body, want) {
			t.Errorf("got %d %s, want 200 with %s", got.code, got.body, want)
		}
	}
}
