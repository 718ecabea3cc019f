package pace

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// Learn updates the limits of a dispatch's API key from the head of its response. Call it as soon as the head arrives, because
// a streamed body can take minutes. Learn reports whether Settle needs the usage in the body. s must be metered.
func (t *Target[T]) Learn(s Slot[T], status int, h http.Header, now time.Time) (needsUsage bool) {
	c, m := s.charge, t.metering()
	if m.LearnLimits {
		c.key.Learn(&c.ticket, ratelimit.Quotas(h, now), now)
		t.budget.reportsQuota = t.budget.reportsQuota || c.key.ReportsLimits()
		t.releaseHeld()
	}
	if status >= http.StatusBadRequest { // Settle wakes the key, once the rejection is known
		return false
	}
	t.budget.responded(now) // a stream may end minutes later
	c.key.SpeedUp(&c.ticket, t.ramp(), now)
	t.wakeKey(c.key)
	return c.price.InputTokens > 0 && (m.LLMTokens || c.key.CountsTokens() || c.price.Pooled != nil)
}

// Settle corrects the cost of a metered dispatch that has ended. Call it once, before Done or Budget.Done. It does nothing for a
// dispatch that is not metered.
func (t *Target[T]) Settle(s Slot[T], sig Signal, now time.Time) {
	c, m, u := s.charge, t.metering(), sig.Usage
	if c == nil {
		return
	}
	if s.flow != nil && c.send == (booking{}) { // DepartCost was not called, so the request was not sent
		t.undoCharge(s, now)
		return
	}
	rejected := sig.Status >= http.StatusBadRequest || sig.Unreachable
	if rejected {
		c.key.GiveBack(&c.ticket)
	}
	switch {
	case sig.succeeded():
		c.key.Succeeded(&c.ticket, now)
	case sig.throttledAlone() && !c.ticket.ClientWaits: // the job shares its queue with jobs that can run
	case sig.QueueFull:
		c.key.Throttled(&c.ticket, http.StatusTooManyRequests, ratelimit.Wait(sig.RetryAfter), t.ramp(), now)
	case sig.Throttled:
		c.key.Throttled(&c.ticket, sig.Status, ratelimit.Wait(sig.RetryAfter), t.ramp(), now)
	}
	if u.Reported && !u.Partial && c.price.InputTokens > 0 {
		c.key.history.add(c.price, u)
	}
	cost := c.cost
	switch used := max(u.Input+u.Output, 1); {
	case !m.LLMTokens:
	case rejected:
		cost = 1
	case u.Reported && (!u.Partial || used > cost):
		cost = used
	}
	t.endCharge(s, cost, now)
}
