package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
	"github.com/aquifer-fleet/aquifer/node/internal/waitreason"
)

// One plain call may take a hundred times as long as another. While slots are scarce, it therefore costs the time for which it holds
// one, and the last free slot may be kept for a light user.

const (
	// scarcityMemory is the number of dispatches for which slots count as scarce after a wait for one.
	scarcityMemory = 16
	// maxChargedTime bounds what one call costs, and with it how long its user's next call waits for others to catch up.
	maxChargedTime = 2 * time.Minute
	// keptSlotRecheck is how soon a flow notices that the light user for whom it leaves a slot has gone.
	keptSlotRecheck = 500 * time.Millisecond
)

// pooledCall is what the placement of a plain call offers beyond quota.Pooled.
type pooledCall interface {
	// Slots returns the slots of the backends that may serve the call.
	Slots() timeshare.Slots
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
func (t *Target[T]) timeCost(c *charge[T], took time.Duration) float64 {
	least, unit := float64(t.budget.MaxConcurrent())/t.budget.Rate(), time.Second
	if t.meter.otherLatency > 0 {
		unit = time.Duration(t.meter.otherLatency)
	}
	if c.user == nil { // it holds no slot that another call could use
		took = min(took, time.Millisecond)
	}
	return max(min(took, maxChargedTime).Seconds(), least) / max(unit.Seconds(), least)
}

// mustLeaveSlot reports whether the plain call of f would take a slot that is kept for a light user.
func (t *Target[T]) mustLeaveSlot(f *Flow[T], p *Price, now time.Time) bool {
	if !p.Plain || f.Slotless {
		return false
	}
	if p.ClientWaits {
		t.meter.clientAt = now
	}
	if now.Sub(t.meter.clientAt) > timeshare.Active { // nobody waits for an asynchronous call
		return false
	}
	slots, users := t.slotsFor(p), &t.meter.users
	return slots.AreLast() && users.MustLeaveSlot(users.User(p.User, now), p.plainCall(), slots, now)
}

func (p *Price) plainCall() timeshare.Call {
	return timeshare.Call{Subject: p.Subject, Backend: p.Backend}
}

// slotsFor returns the slots that a plain call may use.
func (t *Target[T]) slotsFor(p *Price) timeshare.Slots {
	total := t.budget.usableSlots()
	slots := timeshare.Slots{Total: total, Free: total - t.budget.inFlight}
	switch call, pooled := p.Pooled.(pooledCall); {
	case pooled && p.Backend != "":
		return call.Slots()
	case pooled && t.slotsAreScarce():
		slots.Spare = call.Slots().Spare
	case t.budget.PlainLimit() != nil && t.budget.adaptive.Plain.OnlySpareIsFree():
		slots.Spare = 1
	}
	return slots
}

// leaveSlot takes f from the top of the fair queue until another slot is free.
func (t *Target[T]) leaveSlot(f *Flow[T], now time.Time) {
	t.noteSlotWait()
	f.Waits.Record(waitreason.Concurrency, now)
	t.holdForSlot(f, now.Add(keptSlotRecheck))
}

// startPlain counts a plain call toward its user's time, unless it needs no slot.
func (t *Target[T]) startPlain(s Slot[T], more bool, now time.Time) {
	c, users := s.charge, &t.meter.users
	if !s.flow.Slotless {
		c.user = users.User(c.price.User, now)
		users.Start(c.user, c.price.plainCall(), more, now)
	}
}

// chargedTime returns how much of a duration a dispatch is charged for. A user without a backlog pays for about one round at most,
// because one download would otherwise delay that user's next page until every other user has had as much time. So does a
// newcomer, whose call would delay the other newcomers.
func (t *Target[T]) chargedTime(s Slot[T], took time.Duration, now time.Time) time.Duration {
	if !t.chargesTime(s.charge) || s.charge.user == nil {
		return took
	}
	if user := s.charge.user; user.CaughtUpSince(s.started) || s.first {
		return min(took, t.meter.users.MaxCharge(user, now))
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
