package pace

import (
	"cmp"
	"math"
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
	// IsLongPoll reports whether the reserved backend's adaptive limit does not count the call.
	IsLongPoll() bool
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
	case t.budget.settings.Adaptive && t.budget.adaptive.OnlySpareIsFree():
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
	longPoll := s.trial != nil && s.trial.ticket.IsLongPoll()
	if call, ok := c.price.Pooled.(pooledCall); ok {
		longPoll = call.IsLongPoll()
	}
	if !longPoll && !s.flow.Slotless {
		c.user, c.unused = users.User(c.price.User, now), s.flow.meter.unused
		users.Start(c.user, c.price.plainCall(), more, now)
	}
}

// estimate returns the duration for which a dispatch is charged at its start. maxDebt applies to it too.
func (t *Target[T]) estimate(s Slot[T], more bool) time.Duration {
	took := time.Duration(cmp.Or(s.flow.latency, t.latency))
	if more || !t.chargesTime(s.charge) {
		return took
	}
	if user := s.charge.user; user != nil {
		return min(took, t.meter.users.Turn(user, s.started))
	}
	return took
}

// correctTime replaces the estimate of a call that costs its time. extra is the difference.
func (t *Target[T]) correctTime(s Slot[T], extra float64, now time.Time) {
	f, c, k := s.flow, s.charge, s.charge.key
	// The part of its share that the user has left unused during a long call pays for that call first.
	if paid := min(extra/f.weight(), f.meter.unused-c.unused); paid > 0 {
		f.meter.unused -= paid
		extra -= paid * f.weight()
	}
	maxDebt := t.maxDebt(s, now) / f.weight()
	if f.meter.key == k && k.reason == waitreason.Concurrency { // the flows of this key wait for one backend's slots
		f.meter.finish = min(f.meter.finish+(s.charged+extra-c.cost)/f.weight(), k.virtual+maxDebt)
	}
	finish := min(f.finish+extra/f.weight(), t.share.now+maxDebt)
	t.share.Charge(f, finish-f.finish, 1)
	if extra < -s.charged/2 {
		t.share.applyRefunds()
	}
}

// maxDebt returns how far behind the others a user may fall through a call that has ended. A user without a backlog waits about one
// round. One long call would otherwise delay that user's next page until every other user has had as much time.
func (t *Target[T]) maxDebt(s Slot[T], now time.Time) float64 {
	if user := s.charge.user; user == nil || !user.CaughtUpSince(s.started) {
		return math.Inf(1)
	}
	return t.timeCost(s.charge, t.meter.users.Turn(s.charge.user, now))
}
