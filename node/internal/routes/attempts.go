package routes

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// Began implements relay.Observer.
func (w *waiter) Began() {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.began = time.Now()
	w.sentAt = w.began
	w.history.inFlight++
	for _, t := range w.tallies {
		t.InFlight++
	}
}

// Committed implements relay.Observer.
func (w *waiter) Committed(state sink.State, head *sink.Head) {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	if w.streamed = state == sink.Streaming; w.streamed && !w.began.IsZero() {
		w.history.accepted(head.Status, w.began, time.Now())
	}
}

// Ended implements relay.Observer.
func (w *waiter) Ended(a worker.Answer) {
	now := time.Now()
	r := rejectionOf(a, now)
	w.service.mu.Lock()
	stalled := !w.began.IsZero() && w.record(a, r, now) // a waiter that joined during the attempt has not counted it
	p := &w.progress
	w.began, p.retryAt, p.failure, p.rejection = time.Time{}, a.RetryAt, failureOf(a), r
	if !a.RetryAt.IsZero() { // a retry joins the end of its tenant queue
		w.history.waiters.MoveToBack(w.position)
		w.ahead, w.sentAt = w.history.waiters.Len(), time.Time{}
	}
	if p.ended = a.RetryAt.IsZero(); p.ended && w.expiry != nil { // an orphan no longer waits before other calls
		w.history.waiters.Remove(w.position)
	}
	w.service.mu.Unlock()
	if stalled {
		w.service.cfg.Queue.Unthrottle(w.lane.Target, w.key.limit)
	}
}

// record adds an attempt to the history, and reports whether the target is stalled. r is the attempt's rejection, or nil. The
// caller holds Service.mu.
func (w *waiter) record(a worker.Answer, r *rejection, now time.Time) (stalled bool) {
	h := w.history
	h.inFlight--
	w.countAttempt(a)
	switch {
	case !a.RetryAt.IsZero():
		if before := w.progress.rejection; before != nil && h.acceptedAt.After(before.at) {
			w.progress.overtaken++
		}
		h.rejected(r, w.began, a.RetryAt, now)
	case !a.Tried || a.Class != "":
	default:
		if !w.streamed { // a stream was recorded when it started
			h.accepted(a.Status, w.began, now)
		}
		if a.Status < http.StatusBadRequest {
			h.untilEnd.add(now.Sub(w.began))
		}
	}
	return h.stalled
}
