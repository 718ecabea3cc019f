package worker

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// withTargetRetries returns s with the retries that are in effect at the run's target.
func (r *jobRun) withTargetRetries(s job.Snapshot) job.Snapshot { return r.turn.Delivery().Apply(s) }

// lacksRequired2xx reports whether the response would complete a job whose target has require_2xx, although it is no 2xx.
func (r *jobRun) lacksRequired2xx() bool {
	completes := r.outcome.Class == "" && !r.signal.Failed
	return completes && r.outcome.Status/100 != http.StatusOK/100 && r.turn.Delivery().Require2xx && delivery.Covers(r.Job)
}

// failUnaccepted turns such a response into a failure of the job. The signal does not fail, so that neither the tenant nor a pool's
// member slows down.
func (w *Worker) failUnaccepted(run *jobRun) {
	failed := pace.ReadSignal(run.outcome.Status, true, run.outcome.Header, time.Now())
	run.outcome.Unaccepted = true
	run.outcome.NoRetry = failed.NoRetry
	run.signal.RetryAfter = failed.RetryAfter.UpTo(w.Policy.RetryAfterMax)
	run.turn.ReportOwnFailure(&run.Snapshot)
}
