package worker

import (
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// send makes an attempt. It returns how much of the response the client has received.
func (w *Worker) send(run *jobRun) sink.State {
	w.buildCall(run)
	run.billed = w.Ending.Calls.AsCall(run.Job)
	if c := &run.call; run.sink != nil {
		defer run.sink.Settle() // also after a panic
		run.sink.Number = run.State.Tried
		run.sink.RecordWaits(run.turn.Reader())
		c.Sink, c.KeepBytes, c.KeepWhole = run.sink, int64(w.Policy.ResultMaxBytes), run.Job.HasWebhook()
		c.Replay = w.replayOf(run)
	}
	if run.Job.Request.TakesResults() {
		done := w.attachResults(run)
		if done == nil {
			return run.sink.Settle()
		}
		defer done()
	}
	feedback := &run.signal
	if run.member != nil {
		feedback = new(w.sendWithFailover(run))
	} else {
		w.request(run)
	}
	state := run.sink.Settle()
	dispatch.LeaseOf(run).Keep(int64(cap(run.outcome.Body))) // frees the memory that the response does not need
	feedback.HungUp = run.sink.Interrupted()
	if run.signal.Failed {
		w.reportFailure(run, feedback)
	} else if run.lacksRequired2xx() {
		w.failUnaccepted(run)
	}
	run.feedback = feedback
	if !run.holdsSlotUntilRecorded() {
		run.releaseSlot()
	}
	crashpoint.Reach(crashpoint.Answered)
	return state
}

// request sends the run's call once, and sets the run's outcome and signal.
func (w *Worker) request(run *jobRun) {
	toRegion := run.call.Exchange != nil
	if run.Job.Request.Route != "" && !toRegion {
		w.addressBackend(run, &run.call, &run.Job.Request)
	}
	run.call.Inference = w.runsModel(&run.Job.Request, run.call.URL)
	w.noteRequest(run)
	run.sink.SetAtBackend(!toRegion)
	run.mode.request(run)
	run.sink.SetAtBackend(false)
	if run.stalled || run.brokeAfterSend() {
		run.sends().Lose()
	}
	reached := run.outcome.Status != 0 || run.outcome.MaybeExecuted
	if reached && !toRegion && !run.outcome.CountedByCarrier {
		w.Ending.Calls.AddBackendTime(run.billed, run.outcome.StartedAt, run.outcome.Took)
	}
	w.recordRequest(run)
	w.noteServed(run)
	run.signal.RetryAfter = run.signal.RetryAfter.UpTo(w.Policy.RetryAfterMax)
}

// withUsage records the tokens of the attempt.
func (d decision) withUsage(u pace.Usage) decision {
	d.attempt.InputTokens, d.attempt.OutputTokens = int32(u.Input), int32(u.Output)
	if d.end != nil {
		d.end.Last.InputTokens, d.end.Last.OutputTokens = d.attempt.InputTokens, d.attempt.OutputTokens
	}
	return d
}

// runsModel reports whether a request that is sent to url is one to a model API.
func (w *Worker) runsModel(r *job.Request, url string) bool {
	return !r.Call.IsPlain() && llm.RunsModel(r.Method, url, func() bool {
		if r.Call != nil { // the resource of a route's call is its model, or else a path
			return r.Call.Model != "" || !strings.HasPrefix(r.Call.Resource, "/")
		}
		encoding, _ := r.Header("Content-Encoding")
		content, release := w.decoding.Content(r.Body, encoding)
		defer release()
		return llm.Estimate(r.Method, url, content).Model != ""
	})
}

// buildCall sets the run's call to the target.
func (w *Worker) buildCall(run *jobRun) {
	t, r, c := run.turn, &run.Job.Request, &run.call
	timeout := time.Duration(r.TimeoutMS) * time.Millisecond
	if r.TimeoutMS == job.UnsetTimeout {
		timeout = w.Timeout(t.Entry.Lane.Host())
	}
	*c = dispatch.Call{Method: r.Method, URL: r.URL, Headers: r.Headers, Body: r.Body, Timeout: timeout, Verbatim: r.Route != ""}
	if r.Route != "" {
		w.Payloads.Fill(c, r)
		return
	}
	c.Extra = dispatch.Headers(dispatch.Identity{
		NodeID: w.NodeID, JobID: run.Job.ID.String(), Attempt: run.State.Tried, KeyHash: r.Key().WireHash(),
	}, LoadOf(t))
	if w.Ending.traces(run.Job) {
		c.Extra = append(c.Extra, w.Ending.Tracer.AttemptHeaders(run.Snapshot)...)
	}
}

// LoadOf returns the queue load to report to the target in the request's headers.
func LoadOf(t *queue.Turn) dispatch.Load {
	l := t.Load()
	return dispatch.Load{
		TotalJobs: l.Total, QueueDepth: l.Waiting, FlowRate: l.Rate,
		ActiveQueues: l.ActiveLanes, UpstreamBacklog: l.TargetBacklog,
	}
}

// senderOf returns the sender of a job's requests.
func (w *Worker) senderOf(j *job.Job) Sender {
	next := w.Sender
	if j.HasOffer() && w.Carry != nil {
		next = w.Carry(next, j)
	}
	if mark.On(&j.Request) {
		return w.Isolation.Wrap(next, j)
	}
	if j.Request.PublicOnly {
		return publicSender{next: next, toPool: j.Request.PoolID != ""}
	}
	return next
}

// publicSender sends the requests of a job that has job.Request.PublicOnly.
type publicSender struct {
	next   Sender
	toPool bool
}

// Do implements Sender. The operator has chosen a pool's member, but not where that redirects to.
func (s publicSender) Do(ctx context.Context, c dispatch.Call) (dispatch.Outcome, pace.Signal) {
	var member string
	if s.toPool {
		member = c.URL
	}
	return s.next.Do(fence.PublicOnly(ctx, member), c)
}
