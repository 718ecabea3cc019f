package worker

import (
	"context"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxResultsWait is the longest wait of a job whose group's results could not be read.
const maxResultsWait = 10 * time.Second

// Groups knows the groups that jobs name. *groups.Service implements it.
type Groups interface {
	// Cancels reports whether a job must be cancelled, because one of its groups is.
	Cancels(j *job.Job) bool
	// Results returns the body of a job for which job.Request.TakesResults is true. done frees it.
	Results(ctx context.Context, j *job.Job) (_ *io.SectionReader, done func(), _ error)
}

// attachResults makes the results of a group the body of the run's call, and returns the function that frees them.
// If it returns nil, the attempt has failed. That uses no retry, and says nothing about the target.
func (w *Worker) attachResults(run *jobRun) (done func()) {
	began := time.Now()
	body, done, err := w.Groups.Results(run, run.Job)
	if err == nil {
		run.call.BodyReader = body
		if _, set := run.Job.Request.Header("Content-Type"); !set {
			run.call.Extra = append(run.call.Extra, job.Header{Name: "Content-Type", Value: "application/json"})
		}
		return done
	}
	if run.Err() != nil {
		err = &egress.Error{Cause: egress.Canceled, Err: err}
	}
	run.outcome = dispatch.Outcome{StartedAt: began, Took: time.Since(began), Class: job.GroupUnavailable, Err: err}
	run.uncharged = true
	run.signal.RetryAfter.Wait = min(time.Duration(run.State.Uncharged+1)*time.Second, maxResultsWait)
	run.feedback = new(pace.Signal)
	return nil
}
