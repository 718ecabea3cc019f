package worker

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// relayedBackoffMax limits the back-off of a job whose client waits. It is then halved, so that it starts at half a second as
// in the SDKs of OpenAI and Anthropic.
const relayedBackoffMax = 8 * time.Second

// decideRelayed decides what an attempt means for a relayed job. The node retries only a request that the target has not executed.
// Every other outcome goes to the client, which has a retry policy of its own.
func (p Policy) decideRelayed(s job.Snapshot, out dispatch.Outcome, hint pace.RetryAfter, state sink.State) decision {
	responded := out.Class == ""
	rejected := responded && state == sink.Pending && (out.Throttled || out.Status == http.StatusTooManyRequests)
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
