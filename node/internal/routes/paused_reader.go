package routes

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// CutPaused implements sink.PausePolicy. A client may pause for as long as that costs nobody a slot.
func (w *waiter) CutPaused(paused time.Duration, timesOut bool) bool {
	why := "its attempt times out"
	if !timesOut {
		if !w.slotIsNeeded() {
			return false
		}
		why = "other calls wait for its slot"
	}
	w.service.cfg.Logger.Warn("cut a response whose client has stopped reading",
		"route", w.route.Name, "job_id", w.id.String(), "paused", paused.Round(time.Second).String(), "why", why)
	if w.attached && !w.resumable() {
		go w.service.cancel(context.Background(), w.id, job.ReasonCancelled) // it waits for the attempt, which is the caller
	}
	return true
}

// slotIsNeeded reports whether jobs wait for a concurrency limit that counts the call: that of a target, of its backends or of a user.
func (w *waiter) slotIsNeeded() bool {
	q := w.service.cfg.Queue
	b := q.Forecast(w.lane.Target).Bottleneck
	targetIsFull := b.Reason == waitreason.Concurrency || b.Reason == waitreason.None && b.Limit == waitreason.LimitConcurrency
	return b.Reason == waitreason.UserConcurrency || targetIsFull && !q.Exempt(w.lane, w.id)
}
