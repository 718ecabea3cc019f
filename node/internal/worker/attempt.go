package worker

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Answer is the result of an attempt for which a client waits.
type Answer struct {
	dispatch.Outcome
	// Tried is set if there was an attempt. Otherwise the Outcome is zero.
	Tried bool
	// Attempt is the number of that attempt.
	Attempt int
	// Member is the ID of the pool member that got the attempt, or "".
	Member string
	// Recorded is set if the store has the job's next state. Otherwise the node is stopping, and the next process knows only of the attempt.
	Recorded bool
	// Completed is set if the job is recorded as completed with this outcome. Otherwise it is queued or has failed.
	Completed bool
	// Rerouted is set if the job is recorded as left to another region.
	Rerouted bool
	// Cancelled is set if a cancellation has ended the job.
	Cancelled bool
	// RetryAt is when the job's next attempt is due, or zero if no retry is recorded.
	RetryAt time.Time
	// Held is set if the job waits for a target that is down, and the attempt has used no retry.
	Held bool
	// Usage is what the response to a relayed job has reported.
	Usage pace.Usage
}

// announce reports that the attempt begins.
func (w *Worker) announce(ctx context.Context, run *jobRun) {
	w.Ending.Listeners.Publish(run.Job.ID, events.Dispatching(run.Snapshot))
	if w.Ending.Dispatched != nil {
		w.Ending.Dispatched(run.Snapshot)
	}
	crashpoint.Reach(crashpoint.Begun)
	w.logBegun(ctx, run)
}

// decide determines the job's next state after an attempt. state says how much of the response the client has received.
func (w *Worker) decide(run *jobRun, state sink.State) decision {
	if run.turn.HeldWhileDown() && !run.outcome.NoRetry {
		return w.Policy.held(run.Snapshot, run.outcome, run.signal.RetryAfter).byMember(run.member)
	}
	d := run.mode.decide(run, state)
	free := run.uncharged || run.outcome.NoSocket() && run.inBackground()
	leastWait := max(run.signal.RetryAfter.Wait, pace.MinBackoff)
	if free || d.end != nil && w.isSpared(run) {
		d = newDecision(run.Snapshot, run.outcome, run.signal.RetryAfter).withReason(run.outcome)
		d.state.Uncharged++
		d = w.Policy.retryOrFail(d, run.Snapshot, run.outcome, leastWait)
	} else if run.held && d.end == nil {
		d = w.Policy.retryOrFail(d, run.Snapshot, run.outcome, leastWait)
	}
	return d.byMember(run.member).withUsage(run.usage)
}

// isSpared reports whether a job whose attempt would end it waits for its move to another node instead.
func (w *Worker) isSpared(run *jobRun) bool {
	if w.Mover == nil || run.outcome.Class == "" || run.outcome.MaybeExecuted {
		return false
	}
	_, direct := run.mode.(directMode) // such a job ends only if it goes to another region, or its client wants no queue
	call := run.Job.Request.Call
	staysHere := call != nil && (call.Streamed || call.Crossed)
	return !direct && !staysHere && w.Mover.Spares(run, job.Calls, run.turn.Entry, run.outcome.Class)
}

// record records the outcome of an attempt. It describes the outcome in answer, which the clients get even after a panic.
func (w *Worker) record(ctx context.Context, run *jobRun, state sink.State, answer *Answer) queue.Verdict {
	s, t, out := &run.Snapshot, run.turn, &run.outcome
	d := w.decide(run, state)
	d.setWaitReason(run.open.WaitReason)
	if reason := run.reason(); reason != "" {
		d = w.Policy.cancelled(d, *out, reason)
	}
	reserved := w.keepResult(run, &d)
	defer w.ResultRoom.Release(reserved)
	w.metrics.attempt(d)
	series := w.Ending.Metrics.Target(t.Entry.Lane.Target)
	if d.attempt.Error == job.Cancelled && s.Job.Relayed() {
		series.Abandoned()
	} else {
		series.Attempted(&d.attempt)
	}
	w.logEnded(ctx, s.Job, &d.attempt)
	if w.Ending.traces(s.Job) {
		w.traceAttempt(run, d.attempt)
	}
	tried := Answer{Outcome: *out, Attempt: s.State.Tried, Member: d.attempt.Member, Tried: true}
	if d.end == nil {
		*answer = tried
		return w.scheduleRetry(ctx, t.Entry, run.withTargetRetries(*s), &d, answer)
	}
	f := Final{Job: s.Job, From: d.state, End: *d.end, Payload: d.payload, Unconfirmed: d.cancelled, series: series, request: run.request}
	v := w.finalStep(ctx, "finish", s.Job.ID, func() error { return w.Ending.End(ctx, f) })
	*answer = tried // only now, because the response is not the job's result if the step panics
	answer.Recorded = v == queue.Ended
	answer.Completed = answer.Recorded && d.end.Status == job.Completed
	answer.Rerouted = answer.Recorded && d.end.Reason == job.ReasonRerouted
	answer.Cancelled = d.end.Reason == job.ReasonCancelled
	return v
}

// scheduleRetry records and announces the retry that d has chosen.
func (w *Worker) scheduleRetry(ctx context.Context, e job.Entry, s job.Snapshot, d *decision, answer *Answer) queue.Verdict {
	next, ok := d.state.Retry(d.attempt, d.retryAt.UnixMilli())
	if !ok {
		return queue.Ended
	}
	if err := w.recordRetry(ctx, e, next); err != nil {
		return w.verdictAfterError("retry", err)
	}
	answer.Recorded, answer.RetryAt, answer.Held = true, d.retryAt, d.held
	s.State = next
	w.logRetry(ctx, s.Job, &d.attempt)
	w.Ending.Listeners.Publish(s.Job.ID, events.Retrying(s, d.reason))
	w.Wake(d.retryAt)
	return queue.Waits
}

func (w *Worker) recordRetry(ctx context.Context, e job.Entry, next job.State) error {
	return w.Ending.storeRetry.Do(ctx, "retry", e.ID, func() error {
		return store.Certain(ctx, w.Store, e.ID,
			func(ctx context.Context) error { return w.Store.Retry(ctx, e, next) },
			func(s job.Snapshot) bool { return !s.State.Open() })
	})
}
