package worker

import (
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// send makes an attempt, releases its slot and decides the job's next state.
func (w *Worker) send(run *abortable, t *queue.Turn, s job.Snapshot) (decision, dispatch.Outcome) {
	c := w.call(t, s)
	if run.sink != nil {
		defer run.sink.Settle() // also after a panic
		run.sink.Number = s.State.Tried
		c.Sink, c.KeepBytes, c.KeepWhole = run.sink, int64(w.Policy.ResultMaxBytes), s.Job.HasWebhook()
	}
	do := func(c dispatch.Call) (dispatch.Outcome, pace.Signal) {
		c.Inference = runsModel(&s.Job.Request, c.URL)
		out, sig := run.mode.request(run, t, s, c)
		sig.RetryAfter = sig.RetryAfter.UpTo(w.Policy.RetryAfterMax)
		return out, sig
	}
	var out dispatch.Outcome
	var sig, feedback pace.Signal
	if run.member != nil {
		out, sig, feedback = w.sendWithFailover(run, s, c, do)
	} else {
		out, sig = do(c)
		feedback = sig
	}
	state := run.sink.Settle()
	dispatch.LeaseOf(run).Keep(int64(cap(out.Body))) // frees the memory that the response does not need
	t.Release(feedback)
	crashpoint.Reach(crashpoint.Answered)
	if t.HeldWhileDown() && !out.NoRetry {
		return w.Policy.held(s, out, sig.RetryAfter).byMember(run.member), out
	}
	return run.mode.decide(s, out, sig, state).byMember(run.member).withUsage(run.usage), out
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
func runsModel(r *job.Request, url string) bool {
	return llm.RunsModel(r.Method, url, func() bool {
		if r.Call != nil { // the resource of a route's call is its model, or else a path
			return r.Call.Model != "" || !strings.HasPrefix(r.Call.Resource, "/")
		}
		encoding, _ := r.Header("Content-Encoding")
		return llm.Estimate(r.Method, url, r.Body, encoding).Model != ""
	})
}

// call builds the request to the target.
func (w *Worker) call(t *queue.Turn, s job.Snapshot) dispatch.Call {
	r := &s.Job.Request
	timeout := time.Duration(r.TimeoutMS) * time.Millisecond
	if r.TimeoutMS == job.UnsetTimeout {
		timeout = w.Timeout(t.Entry.Lane.Host())
	}
	if r.Route != "" {
		c := dispatch.Call{Method: r.Method, URL: r.URL, Headers: r.Headers, Body: r.Body, Timeout: timeout, Verbatim: true}
		w.Payloads.Fill(&c, r)
		return c
	}
	c := dispatch.Call{
		Method: r.Method, URL: r.URL, Headers: r.Headers, Body: r.Body, Timeout: timeout,
		Extra: dispatch.Headers(dispatch.Identity{
			NodeID: w.NodeID, JobID: s.Job.ID.String(), Attempt: s.State.Tried, KeyHash: r.Key().WireHash(),
		}, LoadOf(t)),
	}
	if w.Ending.traces(s.Job) {
		c.Extra = append(c.Extra, w.Ending.Tracer.AttemptHeaders(s)...)
	}
	return c
}

// LoadOf returns the queue load to report to the target in the request's headers.
func LoadOf(t *queue.Turn) dispatch.Load {
	l := t.Load()
	return dispatch.Load{
		TotalJobs: l.Total, QueueDepth: l.Waiting, FlowRate: l.Rate,
		ActiveQueues: l.ActiveLanes, UpstreamBacklog: l.TargetBacklog,
	}
}
