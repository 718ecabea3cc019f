package worker

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Tracer records the spans of jobs. Its methods are called only for jobs that have a trace context, and must not block.
type Tracer interface {
	// AttemptHeaders returns the headers to add to the job's open attempt.
	AttemptHeaders(s job.Snapshot) []job.Header
	// AttemptEnded reports an attempt that began at start and has just ended. s is the job before the attempt's outcome.
	AttemptEnded(s job.Snapshot, a job.Attempt, start time.Time)
	// ModelAttemptEnded is AttemptEnded for a route's call to a model. url is where the request went.
	ModelAttemptEnded(s job.Snapshot, a job.Attempt, start time.Time, url string, r calls.Request)
	// JobEnded reports a job whose end is recorded. attempted reports whether an attempt ended the job.
	JobEnded(s job.Snapshot, attempted bool)
}

// traces reports whether the job's spans are recorded.
func (e *Ending) traces(j *job.Job) bool { return j.Trace != nil && e.Tracer != nil }

func (w *Worker) traceAttempt(run *jobRun, a job.Attempt) {
	if run.call.Inference && run.Job.Request.Call != nil && run.usesTokens() {
		w.Ending.Tracer.ModelAttemptEnded(run.Snapshot, a, run.outcome.StartedAt, run.call.URL, run.request)
		return
	}
	w.Ending.Tracer.AttemptEnded(run.Snapshot, a, run.outcome.StartedAt)
}
