package pace

import "time"

// Share is a fair queue that divides one target's dispatches among the flows with work. It uses start-time fair queueing
// (Goyal, Vin, Cheng, SIGCOMM 1996). While two flows have work, each gets its weighted share to within the cost of one dispatch
// of each flow. A flow that gets new work starts at the current virtual time, or at the finish of its own last dispatch if that
// is later. Idle time therefore earns neither credit nor a penalty.
//
// All per-flow state is in Flow. The zero Share is empty. A Share is not safe for concurrent use.
type Share[T any] struct {
	waiting []shareEntry[T] // a 4-ary min-heap; the children of i start at 4i+1
	now     float64         // virtual time: the start of the latest dispatch; never decreases
	last    float64         // the highest virtual finish time of any dispatch
	added   uint64          // sequence number that breaks ties between equal start times
	// contended is set while flows wait outside the heap for backends, which the calls of several models may share.
	contended bool
	held      []*Flow[T] // flows that wait outside the heap for a slot
	slotless  int        // waiting flows with Flow.Slotless
	promoted  bool       // the top of the heap is out of order; see promoteSlotless

	newcomers newcomerQueue[T] // flows that wait beside the heap; see Target.Introduce
	cutoff    time.Time        // see newcomerQueue

	// idleHead and idleTail delimit the list of flows that have no work but are not forgotten yet, longest idle first.
	idleHead, idleTail *Flow[T]
}

type shareEntry[T any] struct {
	start float64
	added uint64
	flow  *Flow[T]
}

func (a *shareEntry[T]) before(b *shareEntry[T]) bool {
	return a.start < b.start || a.start == b.start && a.added < b.added
}

// Add marks a flow as having work. It does nothing if the flow is already marked.
func (s *Share[T]) Add(f *Flow[T]) {
	if f.waiting {
		return
	}
	if s.drained() { // earlier usage is forgiven
		s.now = max(s.now, s.last)
	}
	s.push(f)
}

// push adds a flow that is not waiting, and forgives no usage.
func (s *Share[T]) push(f *Flow[T]) {
	s.removeIdle(f)
	f.waiting = true
	if f.Slotless {
		s.slotless++
	}
	if f.newcomer != nil {
		s.newcomers.push(f, s.now)
		return
	}
	f.setFinish(max(s.now, f.finish))
	s.added++
	s.waiting = append(s.waiting, shareEntry[T]{f.finish, s.added, f})
	s.up(len(s.waiting) - 1)
}

// Next returns the flow to serve next, or nil if no flow has work.
func (s *Share[T]) Next() *Flow[T] {
	for f := s.newcomers.release(); f != nil; f = s.newcomers.release() {
		s.push(f)
	}
	if len(s.waiting) == 0 {
		return s.newcomers.next(nil, s.cutoff)
	}
	for top := &s.waiting[0]; top.start < top.flow.finish && !s.promoted; { // Charge raised the flow's cost after it was queued
		top.start = top.flow.finish
		s.down()
	}
	return s.newcomers.next(s.waiting, s.cutoff)
}

// Serve charges the flow that Next returned for one dispatch. cost is the cost of the dispatch, or 0 if the flow turned out to
// have no work. weight is the flow's relative share and must be positive. more says whether the flow has more work.
func (s *Share[T]) Serve(cost, weight float64, more bool) {
	top := &s.waiting[0]
	f := top.flow
	if !s.promoted {
		s.now = max(s.now, f.finish)
	}
	s.promoted = false
	s.newcomers.pass(f, cost, s.now, s.waiting)
	s.Charge(f, cost, weight)
	if more {
		s.added++
		top.start, top.added = f.finish, s.added
		s.down()
		return
	}
	s.pop(f)
	s.pushIdle(f)
}

// serveNewcomer is Serve for a newcomer, which then waits like any other flow.
func (s *Share[T]) serveNewcomer(f *Flow[T], cost float64, more bool) {
	s.pop(f)
	defers := s.newcomers.defers(f)
	s.now = max(s.now, s.newcomers.finish)
	f.newcomer, f.finish = nil, max(f.finish, s.now)
	s.Charge(f, cost, f.weight())
	if more && defers {
		f.waiting = true
		s.newcomers.postpone(f)
	} else if more {
		s.push(f)
	}
	s.newcomers.serve(cost, s.now)
}

// Charge corrects a flow's cost once the real cost of a dispatch is known. A negative cost is a refund.
func (s *Share[T]) Charge(f *Flow[T], cost, weight float64) {
	f.setFinish(f.finish + cost/weight)
	s.last = max(s.last, f.finish)
}

// applyRefunds moves the waiting flows forward whose cost Charge has lowered. It takes linear time.
func (s *Share[T]) applyRefunds() {
	for i := range s.waiting {
		if e := &s.waiting[i]; e.flow.finish < e.start {
			e.start = e.flow.finish
			s.up(i)
		}
	}
}

// pop removes the flow that Next returned.
func (s *Share[T]) pop(f *Flow[T]) {
	f.waiting, s.promoted = false, false
	if f.newcomer != nil {
		s.newcomers.remove(f)
		return
	}
	if f.Slotless {
		s.slotless--
	}
	n := len(s.waiting) - 1
	s.waiting[0], s.waiting[n] = s.waiting[n], shareEntry[T]{}
	s.waiting = s.waiting[:n]
	s.down()
}

// Now returns the virtual time, in units of cost divided by weight.
func (s *Share[T]) Now() float64 {
	if s.drained() {
		return max(s.now, s.last)
	}
	return s.now
}

// drained reports whether no flow waits, in the heap or for a slot.
func (s *Share[T]) drained() bool { return s.Len() == 0 && len(s.held) == 0 && !s.contended }

// Len returns the number of flows with work.
func (s *Share[T]) Len() int { return len(s.waiting) + s.newcomers.len() }

func (s *Share[T]) up(i int) {
	moved := s.waiting[i]
	for i > 0 {
		parent := (i - 1) / 4
		if !moved.before(&s.waiting[parent]) {
			break
		}
		s.waiting[i] = s.waiting[parent]
		i = parent
	}
	s.waiting[i] = moved
}

// down sifts the root of the heap down to its position.
func (s *Share[T]) down() {
	h := s.waiting
	if len(h) < 2 {
		return
	}
	moved, i := h[0], 0
	for {
		least := 4*i + 1
		if least >= len(h) {
			break
		}
		for c, end := least+1, min(least+4, len(h)); c < end; c++ {
			if h[c].before(&h[least]) {
				least = c
			}
		}
		if !h[least].before(&moved) {
			break
		}
		h[i] = h[least]
		i = least
	}
	h[i] = moved
}
