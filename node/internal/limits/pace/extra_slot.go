package pace

import "time"

// An abandoned call keeps its slot, because the target usually works on. A few requests that it never answers would then stop all others.
// While abandoned calls hold every slot, a tenant that has none of them may therefore use one extra slot.

// extraSlotDelay is how long abandoned calls must have held every slot. Most end soon, and the limit then holds exactly.
const extraSlotDelay = time.Second

type extraSlot struct {
	abandoned int // dispatches in flight
	opensAt   time.Time
	offered   bool // the flow that Next has returned would take it
	taken     bool
}

// CountAbandoned counts a dispatch whose client has gone. n is 1 at the hang-up, and -1 before Done or Undo.
func (t *Target[T]) CountAbandoned(s Slot[T], n int32, now time.Time) {
	if s.flow != nil && !s.flow.Slotless {
		s.flow.abandoned += n
		t.extra.abandoned += int(n)
		t.extra.opensAt = now.Add(extraSlotDelay)
	}
}

// HasExtraSlot reports whether abandoned calls hold all slots, so that one more may start.
func (t *Target[T]) HasExtraSlot(now time.Time) bool {
	wait, ok := t.extra.wait(t.budget.inFlight, now)
	return ok && wait == 0
}

// wait returns the time until the slot opens at a target that is full. ok is false if the target has no extra slot.
func (e *extraSlot) wait(inFlight int, now time.Time) (wait time.Duration, ok bool) {
	if e.taken || e.abandoned < max(inFlight, 1) {
		return 0, false
	}
	return max(e.opensAt.Sub(now), 0), true
}

// hasAbandoned reports whether the tenant of f has an abandoned call in flight.
func (f *Flow[T]) hasAbandoned() bool {
	for s := range f.withSiblings {
		if s.abandoned > 0 {
			return true
		}
	}
	return false
}
