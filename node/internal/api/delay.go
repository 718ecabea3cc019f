package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// checkDelayRoute rejects a delay at a route whose client waits for the target's response.
func checkDelayRoute(r *http.Request, q *job.Request) error {
	if q.HasDelay() && r.URL.Path != "/jobs" {
		return fault.New(fault.Invalid, "execute_after and delay_ms are available only at POST /jobs, got %s", r.URL.Path)
	}
	return nil
}
