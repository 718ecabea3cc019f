package payload

import "github.com/aquifer-fleet/aquifer/node/store"

// ForBatchLine makes f drop the body and the credentials of a batch's line, whose job is kept for weeks. It returns any other f as it
// is. The request is not marked as withheld, because no handoff would copy the job.
func ForBatchLine(f store.Finish) store.Finish {
	if f.Job.Request.BatchLine == nil || f.Job.Request.Call == nil {
		return f
	}
	j := *f.Job
	j.Request.Withhold()
	j.Request.Withheld = nil
	f.Job, f.ReplaceJob = &j, true
	return f
}
