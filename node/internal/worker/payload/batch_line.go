package payload

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// ForBatchLine makes f redact the credentials of a batch's line, whose job is kept for weeks. It returns any other f as it is.
func ForBatchLine(f store.Finish) store.Finish {
	sent := &f.Job.Request
	if sent.BatchLine == nil || sent.Call == nil {
		return f
	}
	j := *f.Job
	j.Request.Withhold()
	j.Request.Body, j.Request.Withheld = sent.Body, nil // a redrive needs the body, and no handoff copies a withheld job
	if j.Request.URL != sent.URL || !slices.Equal(j.Request.Headers, sent.Headers) {
		f.Job, f.ReplaceJob = &j, true
	}
	return f
}
