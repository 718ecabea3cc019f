package worker

import (
	"math/rand/v2"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// relayedMode is the mode of a route's call, which waits in the queue while its client waits for the response.
type relayedMode struct{ queuedMode }

func (m relayedMode) openSink(j *job.Job) (*sink.Attempt, string) { return m.w.Clients.Begin(j) }

func (m relayedMode) request(run *jobRun) {
	m.w.do(run, run)
	run.signal.Repeated = run.repeats()
}

// decide retries only a request that the target has not executed. Every other outcome goes to the client, which has a retry policy
// of its own.
func (m relayedMode) decide(run *jobRun, state sink.State) decision {
	p, s, out, sig := m.w.Policy, run.Snapshot, run.outcome, &run.signal
	responded := out.Class == ""
	throttled := out.Throttled || out.Status == http.StatusTooManyRequests
	rejected := responded && state == sink.Pending && throttled
	reached := out.MaybeExecuted || out.Status != 0
	switch {
	case responded && !rejected:
		return p.completed(newDecision(s, out, sig.RetryAfter), out)
	case !responded && reached:
		return p.failed(newDecision(s, out, sig.RetryAfter).withReason(out), out)
	}
	d := p.decide(retry.Policy.NextRelayed, s, out, sig.RetryAfter, rand.Float64())
	if d.end != nil && !s.Job.EndsWithClient() { // frees the idempotency key for the client's own retry
		d.end.Status, d.end.Reason = job.Failed, job.ReasonNotExecuted
	}
	return d
}
