package worker

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// WebClient is the client of a web request.
type WebClient interface {
	// OpenSink returns the sink for an attempt that is about to be sent, or nil if the request is cancelled.
	OpenSink() *sink.Attempt
}

// RunWeb is Run for a web request, on the goroutine of its client.
func (w *Worker) RunWeb(ctx context.Context, t *queue.Turn, client WebClient) (Answer, queue.Verdict) {
	return w.run(ctx, t, &webMode{relayedMode{queuedMode{w}}, client})
}

// webMode is the mode of a web request. It is retried like any other call of a route.
type webMode struct {
	relayedMode
	client WebClient
}

func (m *webMode) openSink(*job.Job) (*sink.Attempt, string) {
	if s := m.client.OpenSink(); s != nil {
		return s, ""
	}
	return nil, job.ReasonCancelled
}

// request keeps an application's rejection of one visitor from delaying the others.
func (m *webMode) request(run *jobRun) {
	m.relayedMode.request(run)
	call, out, sig := run.Job.Request.Call, &run.outcome, &run.signal
	rateLimited := sig.Throttled && out.Status < http.StatusInternalServerError
	sig.OfUser = rateLimited && (call.UserQuota || call.Browser)
	forPerson := call.Navigation || call.Browser && rateLimited
	if forPerson && out.Class == "" && sig.Failed { // the person decides when to try again
		out.NoRetry = true
		*sig = pace.Signal{Status: sig.Status, OfUser: sig.OfUser, Failed: true, Isolated: true, Repeated: true} // slows nobody down
	}
	if sig.HungUp = run.sink.Interrupted(); errors.Is(out.Err, hangup.ErrPassed) {
		m.endAfterHangUp(run)
	}
}

// endAfterHangUp cancels a request that has failed after its hang-up was passed on. A close without a response does not prove that the
// work has stopped: nginx closes while PHP works on. The request then keeps its slot for its usual time, unless it is aborted.
func (m *webMode) endAfterHangUp(run *jobRun) {
	if out := &run.outcome; errors.Is(out.Err, hangup.ErrUnanswered) {
		for left := run.turn.UsualTimeLeft(); left > 0 && ctxtime.Sleep(run, left); {
			left = run.turn.UsualTimeLeft()
		}
		out.Took = time.Since(out.StartedAt)
	}
	m.w.Abort(run.Job.ID, job.ReasonCancelled)
}

// decide sends a visitor's GET once more if its connection has broken, and no other backend has taken it. A server that stops for a
// deployment resets the connections that it has not accepted yet.
func (m *webMode) decide(run *jobRun, state sink.State) decision {
	if run.Job.Request.Call.AtPort && run.mayResend() && !run.sink.HungUp() {
		return m.w.Policy.held(run.Snapshot, run.outcome, pace.RetryAfter{})
	}
	return m.relayedMode.decide(run, state)
}

// report does nothing, because RunWeb returns the outcome.
func (*webMode) report(*jobRun, Answer) {}

func (r *jobRun) fromBrowser() bool { return r.Job.Request.Call != nil && r.Job.Request.Call.Browser }
