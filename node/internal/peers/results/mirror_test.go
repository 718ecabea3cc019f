package results_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func (n *node) wantResult(j *job.Job, body string) {
	n.t.Helper()
	text, err := results.Reader{Region: n.Region}.Result(n.t.Context(), j.Request.Key())
	if err != nil || !strings.Contains(text, `"body":"`+body+`"`) {
		n.t.Errorf("%s got %s, %v", j.Request.UserID, text, err)
	}
}

func TestCollidingKeysEachKeepTheirEntryAndResult(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("acme:eu", "7"), b.job("acme", "eu:7")
	a.mustClaim(first)
	a.Ended(ended(first, "first"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"job_id": first.ID.String()}) // the documented name
	b.mustClaim(second)
	b.Stored(second)
	waitForValue(t, s, entryKey(second), map[string]any{"job_id": second.ID.String()})
	b.Ended(ended(second, "second"), nil)
	waitForValue(t, s, entryKey(second), map[string]any{"status": "completed"})
	b.wantDuplicate(b.job("acme:eu", "7"), first, job.Completed)
	a.wantDuplicate(a.job("acme", "eu:7"), second, job.Completed)
	b.wantResult(first, "first")
	a.wantResult(second, "second")
}
