package worker

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Direct makes a job's direct attempt and returns when the outcome is recorded, as Run does.
//
// Any response completes the job unless it signals overload. After overload, or without a response, the job joins the queue.
// Config.DirectTimeout cancels the wait for response headers only if the request is safe to send again. Otherwise the attempt
// goes on until the job's own timeout, and the job fails if it gets no response by then.
func (w *Worker) Direct(ctx context.Context, t *queue.Turn) (a Answer, v queue.Verdict) {
	return w.run(ctx, t, directMode{w})
}

// directMode is the mode of the first attempt of POST /proxy.
type directMode struct{ w *Worker }

func (directMode) begin(s job.State) (job.State, bool) {
	s.Direct = true
	return s.Begin(s.Tried + 1)
}

func (m directMode) openSink(j *job.Job) (*sink.Attempt, string) {
	if m.w.Clients == nil {
		return sink.New(nil, nil, nil), "" // without clients, the sink only enforces the timeout
	}
	return m.w.Clients.Begin(j)
}

func (m directMode) request(run *jobRun) {
	ctx := run.sink.Begin(run, m.rules(run, run.Snapshot, run.call.Timeout))
	m.w.do(ctx, run)
	out, sig := &run.outcome, &run.signal
	if out.Class == job.Timeout && mayExecuteTwice(run.Job, out) {
		run.sink.Expire() // The request is slow, also if the job's own timeout was the shorter one.
	}
	state := run.sink.Settle()
	timedOut := out.Class == job.Timeout || out.Class == job.ConnectTimeout
	if state == sink.Cut && timedOut {
		out.Err = fmt.Errorf("no response within %v", m.w.DirectTimeout)
	}
	if sig.Status != 0 {
		sig.Overload = sig.ReadOverload(out.Header, out.StartedAt.Add(out.Took))
	}
}

// rules returns the terms of a direct attempt whose own limit is timeout.
func (m directMode) rules(ctx context.Context, s job.Snapshot, timeout time.Duration) sink.Rules {
	w := m.w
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

func (m directMode) decide(run *jobRun, state sink.State) decision {
	s, out, sig := run.Snapshot, run.outcome, run.signal
	committed := state == sink.Streaming || state == sink.Overdue
	if committed {
		s.State.Committed = s.Job.DirectOnly
	}
	p, d := m.w.Policy, newDecision(s, out, sig.RetryAfter)
	responded := out.Class == ""
	unsuccessful := out.Throttled || out.Status/100 != http.StatusOK/100
	rejected := sig.Overload.Rejects() && unsuccessful && state != sink.Streaming
	if responded && !rejected {
		return p.completed(d, out)
	}
	d = d.withReason(out)
	switch {
	case !responded && unrepeatable(s.Job, out, state):
		return p.failed(d, out)
	case !committed && reroutes(s.Job, out, sig):
		d = p.failed(d, out)
		d.end.Reason = job.ReasonRerouted // discards the job here, so that another region can run it
		return d
	case s.Job.Tentative(s.State), responded && out.NoRetry, !responded && !out.Retryable():
		return p.failed(d, out)
	default:
		return p.retryOrFail(d, s, out, p.retries().AfterDirect(sig.RetryAfter))
	}
}

// report does nothing, because the caller of Direct reports the outcome.
func (directMode) report(*jobRun, Answer) {}

// unrepeatable reports whether a direct attempt that broke off must not be repeated: the client has seen a part of the response, or
// the request was slow and the target may have executed it.
func unrepeatable(j *job.Job, out dispatch.Outcome, state sink.State) bool {
	switch {
	case out.Canceled(): // the node is stopping, and its next process repeats every interrupted attempt
		return false
	case state == sink.Streaming:
		return true
	default:
		return state != sink.Pending && mayExecuteTwice(j, &out)
	}
}

// mayExecuteTwice reports whether another attempt could repeat the effect of a request.
func mayExecuteTwice(j *job.Job, out *dispatch.Outcome) bool {
	return out.MaybeExecuted && !j.Request.Idempotent()
}

// reroutes reports whether a direct attempt that did not complete its job leaves the job to another region. A request
// that is not idempotent stays here if the target may have executed it.
func reroutes(j *job.Job, out dispatch.Outcome, sig pace.Signal) bool {
	switch {
	case !j.Reroutable || out.NoRetry:
		return false
	case out.Class == "":
		return sig.Overload.Kind == pace.BreakerReroute
	default:
		transient := out.Retryable() && !out.Canceled()
		return transient && !mayExecuteTwice(j, &out)
	}
}
