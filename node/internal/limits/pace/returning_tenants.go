package pace

import "time"

// The queue of newcomers admits about two tenants in each round of the others. If those stay, the rounds grow, and the last of a team
// that has started together waits for many of them. After a restart, all users are such a team. Unlike a crawler's addresses, they come
// back, so each tenant's second dispatch admits more newcomers.

const (
	// admittedPerReturn is the number of newcomers that a second dispatch admits. It bounds what a crawler gains from each real user.
	admittedPerReturn = 8
	// maxOpeningTime separates a plain call that opens a short task, such as a clone or a page load, from one that is a task itself.
	maxOpeningTime = 2 * time.Second
)

// suggestsTenantStays reports whether a dispatch is its tenant's second, and not part of a short task. Call it before countDispatch.
func (t *Target[T]) suggestsTenantStays(s Slot[T]) bool {
	if s.flow.dispatches != 1 || s.flow.Slotless {
		return false
	}
	if s.charge != nil && s.charge.price.Plain && t.slotsAreScarce() {
		return time.Duration(t.firstLatency) >= maxOpeningTime
	}
	return true
}

// admitNewcomers makes ordinary flows of the oldest newcomers that compete with a dispatch.
func (t *Target[T]) admitNewcomers(s Slot[T], now time.Time) {
	if t.patience.Limit(now) > 0 { // clients are giving up, and longer rounds would make everyone do so
		return
	}
	for range admittedPerReturn {
		waiting := t.share.newcomers.flows
		if s.charge != nil && len(s.charge.key.newcomers.flows) > 0 {
			waiting = s.charge.key.newcomers.flows
		}
		if len(waiting) == 0 {
			return
		}
		t.Recognize(waiting[0])
	}
}
