package pace

import "time"

// The queue of newcomers admits about two tenants in each round of the others. If those stay, the rounds grow, and the last of a team
// that has started together waits for many of them. After a restart, all users are such a team. Unlike a crawler's addresses, they come
// back, so each tenant's second dispatch admits more newcomers.

// admittedPerReturn is the number of newcomers that a second dispatch admits. It bounds what a crawler gains from each real user.
const admittedPerReturn = 8

// suggestsTenantStays reports whether a dispatch is its tenant's second. That of a plain call is probably part of the same clone or page
// load. Call it before countDispatch.
func (t *Target[T]) suggestsTenantStays(s Slot[T]) bool {
	return s.flow.dispatches == 1 && !s.flow.Slotless && (s.charge == nil || s.charge.price.Subject == 0)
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
