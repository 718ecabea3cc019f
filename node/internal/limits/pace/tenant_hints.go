package pace

import (
	"math"
	"time"
)

// A flow has learnedLimits of its own if its target has slow start, or addresses hints to single tenants. The Target then keeps
// the flow for Settings.Idle after its last dispatch, so that a tenant's next burst continues at the same pace.

// beginFlow starts a new flow slowly if its target has slow start.
func (t *Target[T]) beginFlow(f *Flow[T], now time.Time) {
	if f.limits != nil || f.inFlight > 0 || f.latency != 0 || !t.budget.learned.startsSlowly(&t.budget.settings) {
		return
	}
	f.limits = &learnedLimits{slowStart: t.budget.learned.slowStart}
	f.limits.beginSlowStart(t.budget.settings, now)
	f.applyLimits()
}

// HintsPerTenant reports whether a rate or concurrency hint applies only to the flow that received it.
func (b *Budget) HintsPerTenant() bool { return b.settings.TenantHints || b.learned.accountQueue.Value }

// learnHints ends a dispatch at the Budget, and applies the hints in its response to the target or to the flow. A load report
// always describes the whole target.
func (t *Target[T]) learnHints(f *Flow[T], sig Signal, now time.Time) (opened BreakerKind) {
	b, own := &t.budget, Signal{}
	keepLatest(&b.learned.accountQueue, sig.AccountQueue)
	if b.HintsPerTenant() {
		own.RPS, own.MaxConcurrent, sig.RPS, sig.MaxConcurrent = sig.RPS, sig.MaxConcurrent, own.RPS, own.MaxConcurrent
	}
	opened = b.Done(sig, now)
	if f.limits == nil && (own.RPS.Given() || own.MaxConcurrent.Given() || b.learned.startsSlowly(&b.settings)) {
		f.limits = new(learnedLimits)
	}
	if f.limits != nil {
		f.throttle.advance(now)
		if f.limits.observe(&own, now, b.settings.HintTTL); sig.succeeded() {
			f.limits.raiseAfterSuccess(b.settings, now)
		}
		f.applyLimits()
	}
	return opened
}

// applyLimits caps the flow's rate at its learned limits.
func (f *Flow[T]) applyLimits() {
	if f.throttle.ceiling = f.limits.rps(math.Inf(1)); math.IsInf(f.throttle.ceiling, 1) {
		f.throttle.ceiling = 0
	}
}

// LimitFlow sets a concurrency limit for one flow, which a hint can only lower. 0 means no limit. Direct attempts ignore it.
func (t *Target[T]) LimitFlow(f *Flow[T], limit int, now time.Time) {
	f.limit = int32(min(limit, math.MaxInt32)) //nolint:gosec // it is not negative
	if f.delayed {
		t.reschedule(f, now)
	}
}

// full reports whether the flow's dispatches reach its own concurrency limit.
func (f *Flow[T]) full() bool {
	return f.limit > 0 && f.inFlight >= f.limit || f.fillsHint(f.InFlight())
}

// fillsHint reports whether the given number of requests reaches the concurrency that the target has asked of the flow.
func (f *Flow[T]) fillsHint(inFlight int) bool {
	if f.Slotless {
		return inFlight >= maxSlotlessPerFlow
	}
	return f.limits != nil && f.limits.concurrency.value > 0 && float64(inFlight) >= f.limits.concurrency.value
}

// wait returns how long the flow's own limits delay its next dispatch, and why.
func (f *Flow[T]) wait(now time.Time) Wait {
	if f.full() {
		return Wait{time.Hour, WaitConcurrency} // Done ends the wait
	}
	return f.throttle.wait(now)
}

// TakeDirect reports whether the hints that the target addressed to a flow allow a direct attempt now, and if so counts the
// attempt. inFlight is the number of the flow's other attempts.
func (f *Flow[T]) TakeDirect(inFlight int, now time.Time) bool {
	if f.limits == nil {
		return true
	}
	if rate := f.limits.rate.value; f.fillsHint(inFlight) || rate > 0 && f.throttle.starts.Wait(rate, now) > 0 {
		return false
	}
	f.throttle.take(now)
	return true
}

// DoneDirect is Done for a direct attempt of a flow.
func (t *Target[T]) DoneDirect(f *Flow[T], sig Signal, now time.Time) (opened BreakerKind) {
	t.budget.direct--
	if f.limits == nil { // TakeDirect has not counted the attempt
		f.throttle.take(now)
	}
	opened = t.learnHints(f, sig, now)
	if f.limits != nil {
		t.reschedule(f, now)
	}
	return opened
}
