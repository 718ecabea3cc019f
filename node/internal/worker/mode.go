package worker

import (
	"math/rand/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Clients connects attempts to the clients that wait for their responses.
type Clients interface {
	// Begin returns the sink for an attempt that is about to be sent. If the job must not be sent, Begin returns nil and the
	// reason with which the job fails.
	Begin(j *job.Job) (_ *sink.Attempt, reason string)
	// End reports the outcome of an attempt for which Begin returned a sink, after the outcome is recorded. For a direct attempt,
	// the caller of Worker.Direct calls End.
	End(id job.ID, a Answer)
}

// mode is everything that differs between the kinds of attempt. A queued attempt is retried by the node, a relayed one only if the
// target has not executed it, and a direct one bypasses the queue. A batch's line is queued, and stores its whole response.
type mode interface {
	// begin returns the state in which the job's next attempt starts.
	begin(s job.State) (_ job.State, ok bool)
	// openSink returns the sink for the response, or nil if no client may ask for it. If the job must not be sent, openSink returns
	// the reason with which it fails.
	openSink(j *job.Job) (_ *sink.Attempt, reason string)
	// request sends the run's call once. An attempt at a pool may send several.
	request(run *jobRun)
	// decide determines whether the job finishes or is retried. state says how much of the response the client has received.
	decide(run *jobRun, state sink.State) decision
	// report passes the recorded outcome to the clients of the sink.
	report(run *jobRun, a Answer)
}

// chooseMode returns the mode of a job's next attempt. It returns nil for a direct-only job that has reached the queue.
func (w *Worker) chooseMode(run *jobRun) mode {
	switch {
	case run.mode != nil:
		return run.mode
	case run.Job.Tentative(run.State):
		return nil
	case run.Job.Relayed() && w.Clients != nil:
		return relayedMode{queuedMode{w}}
	case run.Job.Request.BatchLine != nil:
		return &batchLineMode{queuedMode: queuedMode{w}}
	default:
		return queuedMode{w}
	}
}

// queuedMode is the mode of an ordinary job.
type queuedMode struct{ w *Worker }

func (queuedMode) begin(s job.State) (job.State, bool) { return s.Begin(s.Tried + 1) }

func (m queuedMode) openSink(j *job.Job) (*sink.Attempt, string) {
	if m.w.Clients == nil || !j.KeepsResponse() {
		return nil, ""
	}
	return m.w.Clients.Begin(j)
}

func (m queuedMode) request(run *jobRun) {
	run.call.KeepWhole = run.sink != nil // the job's events carry the whole body
	m.w.do(run, run)
	run.signal.Repeated = run.repeats()
}

func (m queuedMode) decide(run *jobRun, _ sink.State) decision {
	p, s := m.w.Policy, run.withRetriesAfterAttempt()
	d := p.decide(retry.Policy.Next, s, run.outcome, run.signal.RetryAfter, rand.Float64())
	if d.end != nil && d.end.Status == job.Completed && run.turn.Delivery().FailsWrite(s, run.outcome.Status) {
		d = d.withReason(run.outcome)
		p.markFailed(d)
	}
	return d
}

func (m queuedMode) report(run *jobRun, a Answer) {
	if run.sink != nil {
		a.Usage = run.usage
		m.w.Clients.End(run.Job.ID, a)
	}
}
