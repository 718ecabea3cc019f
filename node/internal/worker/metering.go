package worker

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// do sends the run's call, and sets the run's outcome, signal and usage. At a metered target, it also passes the response's rate-limit
// headers to the queue as soon as they arrive, and adds the token usage to the signal if the queue needs it. It reads the usage of a
// route's call at any target. It also measures the response for the adaptive concurrency limit of a target or a pool member.
func (w *Worker) do(ctx context.Context, run *jobRun) {
	t, c, out, sig := run.turn, &run.call, &run.outcome, &run.signal
	run.usage, run.request = pace.Usage{}, calls.Request{}
	_, pooled := job.PoolOfTarget(t.Entry.Lane.Target)
	measured := pooled || t.Adaptive()
	readUsage := run.usesTokens() || measured && !run.Job.Request.Call.IsPlain()
	if !t.Metered() && !readUsage && !measured {
		*out, *sig = w.senderOf(run.Job).Do(ctx, *c)
		return
	}
	var seen struct { // one variable, because the closure moves it to the heap
		body       *llm.Reader
		stream     *bodyMeter
		queueNeeds bool
	}
	member, cache := c.Observe, run.observeCache()
	inference := c.Inference || run.usesTokens()
	ctx, watch := run.watchForStall(ctx)
	c.Observe = func(resp *http.Response) {
		if member != nil {
			member(resp)
		}
		seen.queueNeeds = t.Metered() && !run.fromBrowser() && t.Learn(resp.StatusCode, resp.Header)
		if measured {
			seen.stream = run.measure(resp)
		}
		readsBody := seen.queueNeeds || readUsage && resp.StatusCode < http.StatusBadRequest
		if readsBody && resp.Body != http.NoBody {
			seen.body = llm.NewReader(resp.Body, resp.Header, inference && llm.HoldsResult(resp.StatusCode))
			resp.Body = seen.body // outermost, so that the dispatcher uses it too
			if cache != nil && resp.StatusCode == http.StatusOK {
				seen.body.OnFirstToken = cache.FirstToken
			}
			if watch != nil {
				seen.body.OnOutput = watch.lease.Output
			}
		}
	}
	*out, *sig = w.senderOf(run.Job).Do(ctx, *c)
	if run.stalled = watch.end(out); run.stalled {
		*sig, seen.body = pace.Signal{Failed: true}, nil
	}
	if seen.body != nil && out.Status < http.StatusBadRequest { // a rejection inside a 200 has used no tokens
		run.readUsage(seen.body)
		out.Silent = out.Class != "" && seen.body.Opening()
	}
	if cache != nil {
		cache.Ended(cacheResult(out, seen.body))
	}
	if seen.queueNeeds {
		sig.Usage = run.usage
	}
	if measured {
		sig.Tenant = t.Entry.Lane.Tenant.Name().Owner
		describeWork(sig, out, run.usage, seen.stream)
		if call := run.Job.Request.Call; call != nil && call.Streamed { // the client has set its duration
			sig.Served, sig.TimedOut = pace.Served{}, false
		}
	}
}

// usesTokens reports whether the job is a call, or a job for a route's model API, that may use tokens.
// Reading a stored response reports usage but uses none.
func (r *jobRun) usesTokens() bool {
	call := r.billed.Request.Call
	return call != nil && call.InputTokens > 0
}

// readUsage takes the tokens from the body of a successful response.
func (r *jobRun) readUsage(body *llm.Reader) {
	u, ok := body.Usage()
	r.usage = pace.Usage{Input: u.Input, Output: u.Output, CacheRead: body.CacheRead(), Reported: ok, Partial: !body.Ended()}
	if r.usesTokens() {
		r.request = calls.Measure(r.billed.Request.Call, body, r.outcome.StartedAt, llm.HoldsResult(r.outcome.Status))
	}
}

// recordRequest counts the tokens of the run's latest request. The run still holds its permit, so that a user's daily limit sees
// either the estimate or the tokens.
func (w *Worker) recordRequest(run *jobRun) {
	out := &run.outcome
	unanswered := out.Status == 0 && out.MaybeExecuted
	gaveUp := out.Canceled() || out.Class == job.Timeout
	if unanswered && gaveUp && !run.stalled && run.usesTokens() {
		run.request = calls.Abandoned(run.billed.Request.Call)
	}
	if out.CountedByCarrier {
		run.request = calls.Request{CountedByCarrier: true}
	}
	run.request.ErrorInBody = out.ErrorInBody
	if run.member != nil {
		run.request.Backend = run.member.ID
	}
	run.turn.CountTokens(run.request.Input + run.request.Output)
	w.Ending.Calls.RequestEnded(run.billed, &run.request)
}
