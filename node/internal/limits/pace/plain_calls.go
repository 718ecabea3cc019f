package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// One plain call may take a hundred times as long as another. While slots are scarce, it therefore costs the time for which it holds
// one. The calls of waiting clients are ordered outside the Target, which gets one of them at a time; see Opening.

const (
	// scarcityMemory is the number of dispatches for which slots count as scarce after a wait for one.
	scarcityMemory = 16
	// maxChargedTime bounds what one call costs, and with it how long its user's next call waits for others to catch up.
	maxChargedTime = 2 * time.Minute
	// alwaysCharged is the time that a call may cost even without a backlog.
	alwaysCharged = time.Second
)

// Opening returns how long work that waits outside the Target must wait for the target's rate and concurrency, and records that reason.
// ok is false if it must wait for Done or Configure.
func (t *Target[T]) Opening(now time.Time) (wait time.Duration, ok bool) {
	wait, ok = t.budget.Wait(now)
	if !ok {
		t.AwaitSlot(now)
		return t.extra.wait(t.budget.inFlight, now)
	}
	if wait > 0 {
		t.recordWait(waitreason.Rate, now)
	}
	return wait, true
}

// AwaitSlot records that work outside the Target waits for a slot.
func (t *Target[T]) AwaitSlot(now time.Time) {
	t.recordWait(waitreason.Concurrency, now)
	t.noteSlotWait()
}

// Competes reports whether f is in the fair queue, so that only the target's limits and other flows delay it.
func (t *Target[T]) Competes(f *Flow[T]) bool { return f.waiting }

// Weight returns a user's entry in Metering.Weights, or 0.
func (t *Target[T]) Weight(user string) float64 {
	if t.meter == nil {
		return 0
	}
	return t.meter.weights[user]
}

// LeastCost returns the time in a slot that is as scarce as one dispatch of the rate limit.
func (b *Budget) LeastCost() time.Duration {
	return ratemath.Seconds(float64(b.MaxConcurrent()) / b.Rate())
}

// noteSlotWait records that a flow waits for a slot.
func (t *Target[T]) noteSlotWait() { t.scarceUntil = t.done + t.budget.inFlight + scarcityMemory }

func (t *Target[T]) slotsAreScarce() bool { return t.done < t.scarceUntil }

// chargesTime reports whether a dispatch costs its time. c may be nil.
func (t *Target[T]) chargesTime(c *charge[T]) bool {
	if c == nil || !c.price.Plain {
		return false
	}
	hasOwnRule := t.metering().CostPerMinute > 0 || t.budget.settings.Fairness == ByUse
	return t.slotsAreScarce() && !hasOwnRule
}

// timeCost returns the cost of a plain call that holds a slot for the given time. The unit is the duration of the target's other
// dispatches, which cost 1. A call costs at least its part of the rate limit, so calls are equal where the rate is scarcer.
func (t *Target[T]) timeCost(took time.Duration) float64 {
	least, unit := t.budget.LeastCost().Seconds(), time.Second
	if t.meter.otherLatency > 0 {
		unit = time.Duration(t.meter.otherLatency)
	}
	return max(min(took, maxChargedTime).Seconds(), least) / max(unit.Seconds(), least)
}

// chargedTime returns how much of a duration a dispatch is charged for. A user without a backlog pays for about one round at most,
// because one download would otherwise delay that user's next page until every other user has had as much time. So does a
// newcomer, whose call would delay the other newcomers.
func (t *Target[T]) chargedTime(s Slot[T], took time.Duration) time.Duration {
	switch {
	case !t.chargesTime(s.charge):
		return took
	case s.flow.Slotless: // it holds no slot that another call could use
		return min(took, time.Millisecond)
	case s.first || !s.backlog:
		return min(took, max(alwaysCharged, 3*time.Duration(t.latency)/2))
	}
	return took
}

// applyCorrection lets the corrected cost of a plain call change the order of the waiting flows. extra is the correction.
func (t *Target[T]) applyCorrection(s Slot[T], extra float64) {
	if c := s.charge; c.key.reason == waitreason.Concurrency { // the flows of this key wait for one backend's slots
		s.correctAtKey(s.charged + extra - c.cost)
	}
	if extra < -s.charged/2 { // a small refund is not worth a pass over the heap
		t.share.applyRefunds()
	}
}
