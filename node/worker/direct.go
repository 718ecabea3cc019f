package worker

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// Answer is the result of an attempt for which a client waits.
type Answer struct {
	dispatch.Outcome
	// Tried is set if there was an attempt. Otherwise the Outcome is zero.
	Tried bool
	// Attempt is the number of that attempt.
	Attempt int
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
	// Usage is what the response to a relayed job has reported.
	Usage pace.Usage
}

// Direct makes a job's direct attempt and returns when the outcome is recorded, as Run does.
//
// Any response completes the job unless it signals overload. After overload, or without a response, the job joins the queue.
// Config.DirectTimeout cancels the wait for response headers only if the request is safe to send again. Otherwise the attempt
// goes on until the job's own timeout, and the job fails if it gets no response by then.
func (w *Worker) Direct(ctx context.Context, t *queue.Turn) (a Answer, v queue.Verdict) {
	v = w.run(ctx, t, &a)
	return a, v
}

// set stores the outcome in a. It does nothing if a is nil, as it is for a queued attempt.
func (a *Answer) set(s job.Snapshot, out dispatch.Outcome, recorded, completed bool) {
	if a != nil {
		*a = Answer{Outcome: out, Attempt: s.State.Tried, Tried: true, Recorded: recorded, Completed: recorded && completed}
	}
}

// directRules returns the terms of a direct attempt whose own limit is timeout.
func (w *Worker) directRules(ctx context.Context, s job.Snapshot, timeout time.Duration) sink.Rules {
	rules := sink.Rules{Idempotent: s.Job.Request.Idempotent()}
	if timeout == 0 || timeout > w.DirectTimeout {
		rules.Timeout = w.DirectTimeout
	}
	if s.Job.DirectOnly && w.Record != nil { // the job becomes an ordinary one, because its client is about to rely on it
		id, state := s.Job.ID, s.State
		state.Committed = true
		rules.Commit = func() { // This fails only when the node stops, and the state is recorded again with the outcome.
			_ = w.Ending.storeRetry.Do(ctx, "commit", id, func() error { return w.Record(context.WithoutCancel(ctx), id, state) })
		}
	}
	return rules
}

// endDirect settles a direct attempt, and adds what its state means to the job, the outcome and the signal.
func (w *Worker) endDirect(a *sink.Attempt, s *job.Snapshot, out *dispatch.Outcome, sig *pace.Signal) {
	if out.Class == job.Timeout && out.MaybeExecuted && !s.Job.Request.Idempotent() {
		a.Expire() // The request is slow, also if the job's own timeout was the shorter one.
	}
	switch state := a.Settle(); {
	case state == sink.Streaming || state == sink.Overdue:
		s.State.Committed = s.Job.DirectOnly
	case state == sink.Cut && (out.Class == job.Timeout || out.Class == job.ConnectTimeout):
		out.Err = fmt.Errorf("no response within %v", w.DirectTimeout)
	}
	if sig.Status != 0 {
		sig.Overload = sig.ReadOverload(out.Header, out.StartedAt.Add(out.Took))
	}
}

// decideDirect decides what a direct attempt means for its job. state says how much of the response the client has received.
func (p Policy) decideDirect(s job.Snapshot, out dispatch.Outcome, sig pace.Signal, state sink.State) decision {
	d := newDecision(s, out, sig.RetryAfter)
	responded := out.Class == ""
	overloaded := sig.Overload.Rejects() && (out.Throttled || out.Status/100 != http.StatusOK/100)
	// A slow request that the target may have executed is not repeated, and neither is a response that the client has seen.
	// A node that stops is the exception: its next process repeats every interrupted attempt.
	unrepeatable := !responded && !out.Canceled() &&
		(state == sink.Streaming || state != sink.Pending && out.MaybeExecuted && !s.Job.Request.Idempotent())
	switch {
	case responded && (!overloaded || state == sink.Streaming):
		return p.completed(d, out)
	case unrepeatable:
		return p.failed(d.withReason(out), out)
	case (state == sink.Pending || state == sink.Cut) && reroutes(s.Job, out, sig):
		return p.rerouted(d.withReason(out), out)
	case s.Job.Tentative(s.State), responded && out.NoRetry, !responded && !out.Retryable():
		return p.failed(d.withReason(out), out)
	default:
		return p.retryOrFail(d.withReason(out), s, out, sig.RetryAfter.Or(0, p.RetryAfterMax))
	}
}
