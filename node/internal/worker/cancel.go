package worker

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// runningJobs indexes the runs in progress. The queue runs a job at most once at a time.
type runningJobs struct {
	spare sync.Pool // of *runState

	mu   sync.Mutex // guards runs
	runs map[job.ID]*jobRun
}

func (r *runningJobs) add(ctx context.Context, id job.ID) *jobRun {
	state, ok := r.spare.Get().(*runState)
	if !ok {
		state = new(runState)
	}
	run := &jobRun{runState: state}
	run.Context, run.cancel = context.WithCancel(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.runs == nil {
		r.runs = make(map[job.ID]*jobRun)
	}
	r.runs[id] = run
	return run
}

func (r *runningJobs) remove(id job.ID, run *jobRun) {
	run.cancel()
	r.mu.Lock()
	delete(r.runs, id)
	r.mu.Unlock()
	*run.runState = runState{}
	r.spare.Put(run.runState)
	run.runState = nil
}

// Abort cuts a job's attempt and reports whether the job is running. The run then fails the job with the reason, unless the
// run has already decided the attempt's outcome.
func (w *Worker) Abort(id job.ID, reason string) bool {
	w.running.mu.Lock()
	run := w.running.runs[id]
	w.running.mu.Unlock()
	if run == nil {
		return false
	}
	run.aborted.CompareAndSwap(nil, &reason)
	run.cancel()
	return true
}

// Running returns the number of attempts in progress: those of the calls of routes, and those of other jobs.
func (w *Worker) Running() (calls, jobs int) {
	w.running.mu.Lock()
	defer w.running.mu.Unlock()
	for _, run := range w.running.runs {
		if run.isCall.Load() {
			calls++
		}
	}
	return calls, len(w.running.runs) - calls
}

// InterruptJobs cuts all attempts but those of the calls of routes, as the end of Run's context does.
func (w *Worker) InterruptJobs() {
	w.running.mu.Lock()
	defer w.running.mu.Unlock()
	for _, run := range w.running.runs {
		if !run.isCall.Load() {
			run.cancel()
		}
	}
}

// Cancel fails a job with the reason. The job must have no request in flight. Cancel retries transient store errors until ctx ends.
func (w *Worker) Cancel(ctx context.Context, s job.Snapshot, reason string) error {
	f := Final{Job: s.Job, From: s.State, Unconfirmed: true, End: job.End{
		Status: job.Failed, At: time.Now().UnixMilli(), Keep: w.Policy.FailedTTL.Milliseconds(), Reason: reason,
	}}
	return w.Ending.storeRetry.Do(ctx, "cancel", s.Job.ID, func() error { return w.Ending.End(ctx, f) })
}

// cancelUnsent ends a job that was aborted before its request was sent.
func (w *Worker) cancelUnsent(ctx context.Context, run *jobRun, reason string) queue.Verdict {
	run.turn.Release(pace.Signal{})
	if err := w.Cancel(ctx, run.Snapshot, reason); err != nil {
		return w.verdictAfterError("cancel", err)
	}
	return queue.Ended
}

// cancelled revises the decision about an aborted attempt. An outcome that ended the job before the abort took effect stands.
func (p Policy) cancelled(d decision, out dispatch.Outcome, reason string) decision {
	if d.end != nil && !out.Canceled() {
		return d
	}
	if out.Canceled() {
		d.attempt.Error = job.Cancelled
	}
	d.attempt.RetryWaitMS, d.attempt.Asked, d.reason, d.cancelled = 0, false, reason, true
	d.payload, d.end = nil, &job.End{
		Status: job.Failed, At: d.now.UnixMilli(), Keep: p.FailedTTL.Milliseconds(), Reason: reason, Last: new(d.attempt),
	}
	return d
}
