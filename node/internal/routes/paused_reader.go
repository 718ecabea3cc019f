package routes

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// CutPaused implements sink.PausePolicy. A client may pause for as long as that costs nobody a slot.
func (w *waiter) CutPaused(paused time.Duration, timesOut bool) bool {
	why := "its attempt times out"
	if !timesOut {
		limitRises := w.call.IsPlain() && w.service.cfg.PlainBasis(w.route) == adaptive.PingsAlone
		if limitRises || !w.service.slotIsNeeded(w.lane.Target) {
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

// slotIsNeeded reports whether jobs wait for the concurrency limit of a target, of its backends or of a user.
func (s *Service) slotIsNeeded(target string) bool {
	b := s.cfg.Queue.Forecast(target).Bottleneck
	if b.Reason != waitreason.None {
		return b.Reason == waitreason.Concurrency || b.Reason == waitreason.UserConcurrency
	}
	return b.Limit == pace.LimitConcurrency
}
