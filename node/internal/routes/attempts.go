package routes

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// Began implements relay.Observer.
func (w *waiter) Began() {
	w.service.cfg.Queue.Observe(w.owner(), quota.Event{Kind: quota.Sent})
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.began = time.Now()
	w.sentAt = w.began
	w.history.inFlight++
}

// Committed implements relay.Observer.
func (w *waiter) Committed(state sink.State, head *sink.Head) {
	w.streamed = state == sink.Streaming
	if !w.streamed || w.began.IsZero() {
		return
	}
	w.confirmSession(head.Status, head.Header)
	w.service.cfg.Queue.Observe(w.owner(), quota.Event{Kind: quota.Streaming, SentAt: w.began})
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.history.timing.responded(head.Status, time.Since(w.began))
}

// Ended implements relay.Observer.
func (w *waiter) Ended(a worker.Answer) {
	now := time.Now()
	r := rejectionOf(a, now)
	if !w.began.IsZero() { // a waiter that joined during the attempt has not counted it
		w.record(a, r, now)
	}
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	p := &w.progress
	w.began = time.Time{}
	p.retryAt, p.failure, p.rejection = a.RetryAt, failureOf(a), r
	if a.Held { // the attempt was only a probe, so it is no reason to give up
		p.failure, p.rejection = nil, nil
	}
	p.ended = a.RetryAt.IsZero()
	switch {
	case !p.ended: // a retry joins the end of its tenant queue
		w.history.waiters.MoveToBack(w.position)
		w.ahead, w.sentAt = w.history.waiters.Len(), time.Time{}
	case w.expiry != nil: // an orphan no longer waits before other calls
		w.history.waiters.Remove(w.position)
	}
}

// record passes the end of an attempt to the quota's state, the history and the statistics. r is its rejection, or nil.
func (w *waiter) record(a worker.Answer, r *rejection, now time.Time) {
	responded := a.RetryAt.IsZero() && a.Tried && a.Class == ""
	e := quota.Event{Kind: quota.Ended, SentAt: w.began}
	switch {
	case a.Held: // does not count towards a stall
	case !a.RetryAt.IsZero():
		e.Kind, e.RetryAt = quota.Rejected, a.RetryAt
		if r != nil {
			e.AboutRate, e.HasLimits = r.aboutRate, r.hasLimits
		}
	case responded && !w.streamed: // a stream was recorded when it started
		e.Kind = quota.Accepted
		w.confirmSession(a.Status, a.Header)
	}
	w.service.cfg.Queue.Observe(w.owner(), e)
	w.stats.AttemptEnded(w.id, a)
	if w.failedAfterStatus(a) {
		w.stats.FailedLate()
	}
	overtaken := e.Kind == quota.Rejected && w.wasOvertaken()

	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.history.inFlight--
	w.atBackend += now.Sub(w.began)
	w.member = a.Member
	if r != nil && !w.call.AtPort { // a site's limits on single visitors are no reason to give it one sender
		w.list.throttledUntil = a.RetryAt
	}
	if overtaken {
		w.progress.overtaken++
	}
	if e.Kind == quota.Accepted {
		w.history.timing.responded(a.Status, now.Sub(w.began))
	}
	if responded && a.Status < http.StatusBadRequest {
		w.history.timing.untilEnd.add(now.Sub(w.began))
	}
}

// failedAfterStatus reports whether the client has got a successful status, and then an error in the body or a stream that broke off.
func (w *waiter) failedAfterStatus(a worker.Answer) bool {
	switch {
	case a.Status >= http.StatusBadRequest:
		return false
	case a.Class == "":
		return a.ErrorInBody && a.RetryAt.IsZero()
	default:
		targetFailed := a.ErrorInBody || !a.Canceled()
		return w.streamed && targetFailed
	}
}

// owner returns the owner of the call's quota.
func (w *waiter) owner() quota.Owner { return quota.Owner{Backend: w.lane.Target, Key: w.limitKey} }
