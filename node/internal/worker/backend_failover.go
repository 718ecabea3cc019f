package worker

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxFailovers limits the further members that one attempt tries.
	maxFailovers = 10
	// maxFailoverWait limits the wait for a slot of the next member, whose requests may hang.
	maxFailoverWait = time.Minute
)

// sendWithFailover sends the call to the job's member, and returns the part of the signal that applies to the whole pool. The call of
// a route moves on to other members for as long as they turn it away. It keeps its permit meanwhile, and so takes the next free slot.
func (w *Worker) sendWithFailover(run *jobRun) pace.Signal {
	var tried []string
	var refusal *memberRefusal // the latest one
	broke := false
	for call := run.call; ; run.call = call {
		feedback, movesOn := w.sendToMember(run)
		lease := run.member.Lease
		switch {
		case lease.Refused():
			refusal = &memberRefusal{run.member, run.outcome, run.signal}
			run.outcome.Throttled, run.outcome.NoRetry = true, false // it is retried like a throttled call if it cannot move at once
		case !lease.Stays() && run.gotUnavailablePage():
			refusal, movesOn = &memberRefusal{run.member, run.outcome, run.signal}, true
		case refusal != nil && (lease.Misleads() || run.lostUnavailablePage()):
			run.member, run.outcome, run.signal = refusal.member, refusal.outcome, refusal.signal
		}
		if run.mayResend() {
			broke, movesOn = true, !lease.Stays()
		}
		if broke && run.outcome.Class != "" { // an earlier member may have executed it
			run.outcome.MaybeExecuted = true
		}
		mayMove := run.Job.Request.Route != "" && len(tried) < maxFailovers
		if !movesOn || !mayMove || run.sink.HungUp() {
			return feedback
		}
		tried = append(tried, run.member.ID)
		ctx, cancel := context.WithTimeout(run, min(maxFailoverWait, time.Until(time.UnixMilli(run.Job.Deadline))))
		moved := w.acquireMember(ctx, run, tried)
		cancel()
		if !moved {
			return feedback
		}
		w.metrics.failovers.Inc()
	}
}

// isSafe reports whether the job is a waiting client's GET or HEAD that can be sent again.
func (r *jobRun) isSafe() bool {
	q := &r.Job.Request
	hasUpload := q.Call != nil && q.Call.Streamed
	return (q.Method == http.MethodGet || q.Method == http.MethodHead) && r.Job.Relayed() && !hasUpload && !r.sink.Interim().Began()
}

// brokeAfterSend reports whether the request's connection has broken before any response.
func (r *jobRun) brokeAfterSend() bool {
	out := &r.outcome
	return (out.Class == job.ConnReset || out.Class == job.ConnClosed) && out.MaybeExecuted && out.Status == 0
}

// mayResend reports whether the request is a GET or HEAD whose connection has broken, and that has a send left.
func (r *jobRun) mayResend() bool {
	resendRefused := r.outcome.Class == job.ConnectRefused && r.outcome.MaybeExecuted
	return (r.brokeAfterSend() || resendRefused) && r.isSafe() && !r.sends().Spent()
}

// gotUnavailablePage reports whether a browser's GET has got a 503 that it has not seen yet. Another member may have the page.
func (r *jobRun) gotUnavailablePage() bool {
	out := &r.outcome
	unavailable := out.Status == http.StatusServiceUnavailable && out.Class == ""
	return unavailable && r.Job.Request.Call.IsNavigation() && r.isSafe() && r.sink.Withdraw()
}

// lostUnavailablePage reports whether a browser has got no response from a further member, and so should see the earlier one.
func (r *jobRun) lostUnavailablePage() bool {
	return r.Job.Request.Call.IsNavigation() && r.outcome.Status == 0 && !r.outcome.Canceled()
}

// memberRefusal is the response of a member that cannot serve a call.
type memberRefusal struct {
	member  *Member
	outcome dispatch.Outcome
	signal  pace.Signal
}

// sendToMember sends the call, whose URL is a path or empty, to the job's member and reports the outcome to the pool. movesOn
// reports whether another member should be tried.
func (w *Worker) sendToMember(run *jobRun) (feedback pace.Signal, movesOn bool) {
	c, out, sig := &run.call, &run.outcome, &run.signal
	switch call := run.Job.Request.Call; {
	case c.URL == "":
		c.URL = run.member.Address
	case call != nil && call.ExactPath:
		c.URL = job.JoinURL(run.member.Address, c.URL)
	default:
		c.URL = job.JoinURL(run.member.Address, modelapi.PathUnder(run.member.Address, c.URL))
	}
	c.Address, c.Server = run.member.IP, run.member.Server
	lease := run.member.Lease
	routed := run.placement != nil
	lease.MarkForwarded(c)
	if routed {
		lease.Prepare(c)
	}
	w.request(run)
	if out.Class == job.BlockedTarget && !out.MaybeExecuted {
		// The member's address is at fault and not the job, so another member may succeed.
		out.Class, sig.Failed = job.ConnectRefused, true
	}
	feedback = w.Pools.Report(*run.member, *out, *sig)
	run.leased = false
	if !routed {
		return feedback, turnedAway(*out)
	}
	if run.stalled && !run.sends().Spent() { // the call names no state, and is a GET or runs on a server of one's own
		out.MaybeExecuted, run.placement.Moved, feedback.Held = false, true, true
	}
	sig.RetryAfter = lease.RetryAfter(sig.RetryAfter)
	if lease.Refused() {
		return feedback, true
	}
	return feedback, turnedAway(*out) && !lease.Stays()
}

// turnedAway reports whether a member has not executed a request, and no client has seen a part of its response.
func turnedAway(out dispatch.Outcome) bool {
	if out.Class != "" {
		return out.Retryable() && !out.MaybeExecuted && !out.Canceled()
	}
	if !out.Throttled || out.NoRetry {
		return false
	}
	return out.Status >= http.StatusBadRequest && pace.ReadOverload(out.Status, out.Header, time.Now()).Rejects()
}
