package worker

import (
	"context"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// Clients connects the attempts of relayed jobs to the clients of named routes.
type Clients interface {
	// Begin returns the relay for an attempt that is about to be sent. If the job must not be sent, Begin returns nil and the
	// reason with which the job fails.
	Begin(j *job.Job) (_ *relay.Attempt, reason string)
	// End reports the outcome of an attempt for which Begin returned a relay, after the outcome is recorded.
	End(id job.ID, a Answer)
}

// attemptRelayed makes an attempt whose response goes to the client of a named route.
func (w *Worker) attemptRelayed(ctx context.Context, run *abortable, t *queue.Turn, s job.Snapshot) queue.Verdict {
	attempt, reason := w.Clients.Begin(s.Job)
	if attempt == nil {
		return w.cancelUnsent(ctx, t, s, reason)
	}
	run.relay = attempt
	var a Answer
	defer func() { w.Clients.End(s.Job.ID, a) }() // also after a panic
	return w.attempt(ctx, run, t, s, &a)
}

// sendRelayed is send for a relayed job.
func (w *Worker) sendRelayed(ctx context.Context, t *queue.Turn, s job.Snapshot, attempt *relay.Attempt) (decision, dispatch.Outcome) {
	c := w.call(t, s)
	c.KeepBytes = int64(w.Policy.ResultMaxBytes)
	exchange := attempt.Begin(relay.NewContext(ctx, attempt), relay.Rules{Commit: func() {}})
	defer attempt.Settle() // also after a panic
	out, sig := w.do(exchange, t, c)
	state := attempt.Settle()
	sig.Repeated = s.State.Retries() > 0
	sig = w.release(ctx, t, out, sig)
	return w.Policy.decideRelayed(s, out, sig.RetryAfter, state), out
}

// relayedBackoffMax limits the back-off of a job whose client waits. It is then halved, so that it starts at half a second as
// in the SDKs of OpenAI and Anthropic.
const relayedBackoffMax = 8 * time.Second

// decideRelayed decides what an attempt means for a relayed job. The node retries only a request that the target has not executed.
// Every other outcome goes to the client, which has a retry policy of its own.
func (p Policy) decideRelayed(s job.Snapshot, out dispatch.Outcome, hint pace.RetryAfter, state relay.State) decision {
	responded := out.Class == ""
	rejected := responded && state == relay.Pending && (out.Throttled || out.Status == http.StatusTooManyRequests)
	switch d := newDecision(s, out, hint); {
	case responded && !rejected:
		return p.completed(d, out)
	case !responded && (out.MaybeExecuted || out.Status != 0):
		return p.failed(d.withReason(out), out)
	}
	p.BackoffMax = min(p.BackoffMax, relayedBackoffMax)
	d := p.decide(s, out, hint, rand.Float64())
	if d.end == nil && !hint.OK {
		d.retryAt, d.attempt.RetryWaitMS = d.now.Add(d.retryAt.Sub(d.now)/2), d.attempt.RetryWaitMS/2
	}
	if d.end != nil && !s.Job.Request.Attached {
		d.end.Status, d.end.Reason = job.Failed, job.ReasonNotExecuted
	}
	return d
}
