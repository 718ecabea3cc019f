package pace

import "math"

// A slotless flow waits in the fair queue like any other. While all slots are taken, it passes the flows that need one.

// These limits on slotless dispatches in flight keep a flood of them from overloading the target. A server acknowledges such a message
// at once, so few are ever in flight.
const maxSlotlessPerFlow, maxSlotless = 8, 64

// promoteSlotless makes the first slotless flow the next one, and returns it. It returns nil if none waits. Once promoted is cleared,
// Next moves the flow back to its position.
func (s *Share[T]) promoteSlotless() *Flow[T] {
	if s.slotless == 0 {
		return nil
	}
	first := -1
	for i := range s.waiting {
		if e := &s.waiting[i]; e.flow.Slotless && (first < 0 || e.before(&s.waiting[first])) {
			first = i
		}
	}
	s.waiting[first].start, s.promoted = math.Inf(-1), true
	s.up(first)
	return s.waiting[0].flow
}

// nextWithoutSlot returns the flow that may start although all slots are taken, or nil.
func (t *Target[T]) nextWithoutSlot() *Flow[T] {
	if t.slotless >= maxSlotless {
		return nil
	}
	return t.share.promoteSlotless()
}

// countSlotless moves n dispatches out of the Budget's count if s is slotless. n is 1 after Budget.Take, and -1 before Budget.Done.
func (t *Target[T]) countSlotless(s Slot[T], n int) {
	if s.slotless {
		t.slotless += n
		t.budget.inFlight -= n
	}
}
