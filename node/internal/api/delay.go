package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// forDelay is the waiting.for of a job that waits for its execute_after.
const forDelay = "delay"

// checkDelayRoute rejects a delay at a route whose client waits for the target's response.
func checkDelayRoute(r *http.Request, q *job.Request) error {
	if q.HasDelay() && r.URL.Path != "/jobs" {
		return fault.New(fault.Invalid, "execute_after and delay_ms are available only at POST /jobs, got %s", r.URL.Path)
	}
	return nil
}

// delayOf describes the wait of a job that is not due yet.
func delayOf(s job.Snapshot) *waiting {
	w := retryOf(s.State)
	w.For, w.Since = forDelay, s.Job.CreatedAt
	return w
}
