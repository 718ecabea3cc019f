package worker

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// withTargetRetries returns s with the retries that are in effect at the run's target.
func (r *jobRun) withTargetRetries(s job.Snapshot) job.Snapshot { return r.turn.Delivery().Apply(s) }

// withRetriesAfterAttempt is withTargetRetries for the run's job, given the outcome of its attempt.
func (r *jobRun) withRetriesAfterAttempt() job.Snapshot {
	rules, out := r.turn.Delivery(), &r.outcome
	if out.Class != "" && delivery.Endures(r.Job) && !rules.SetsRetries(r.Job) && !r.hostHasResponded() {
		return delivery.WithRetries(r.Snapshot, job.DefaultMaxRetries) // the URL is probably mistyped
	}
	latest := job.Attempt{Number: r.State.Tried, Status: out.Status, Error: out.Class, MaybeExecuted: out.MaybeExecuted}
	return rules.ApplyAfter(r.Snapshot, latest)
}

func (r *jobRun) hostHasResponded() bool {
	hasStatus := func(a job.Attempt) bool { return a.Status != 0 }
	return r.outcome.Status != 0 || slices.ContainsFunc(r.State.Attempts, hasStatus) || r.turn.HostHasResponded()
}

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
