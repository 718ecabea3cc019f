package pace

import (
	"math"
	"time"
)

// A slotless flow waits in the fair queue like any other. While all slots are taken, it passes the flows that need one.

// These limits on slotless dispatches in flight keep a flood of them from overloading the target. A server acknowledges such a message
// at once, so few are ever in flight.
const maxSlotlessPerFlow, maxSlotless = 8, 64

// slotlessRecheck is how long a flow waits after it has met maxSlotless.
const slotlessRecheck = 50 * time.Millisecond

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

// slotlessFull reports whether f is a slotless flow that must wait for maxSlotless.
func (t *Target[T]) slotlessFull(f *Flow[T]) bool { return f.Slotless && t.slotless >= maxSlotless }

// countSlotless moves n dispatches out of the Budget's count if s is slotless. n is 1 after Budget.Take, and -1 before Budget.Done.
func (t *Target[T]) countSlotless(s Slot[T], n int) {
	if s.flow.Slotless {
		t.slotless += n
		t.budget.inFlight -= n
	}
}
