package pace

import (
	"slices"
	"sort"
	"time"
)

// A flow that gets work starts at the current virtual time. A stream of new tenants would thus stop that time, and every flow that
// has been served would starve. The flows of new tenants therefore wait in one queue, which competes like a single flow.

const (
	// newcomerWeight is the weight of that queue. More would admit a swarm of clients faster than the target completes their tasks.
	newcomerWeight = 2
	// regularAfter is the number of dispatches after which a tenant is a regular. A short task, such as a clone, needs no more.
	regularAfter = 3
	// maxNewcomerPasses is how many dispatches of other flows a newcomer waits for the cost of those who were served before it came.
	maxNewcomerPasses = 16
)

// newcomer is the state of a flow whose tenant has had no dispatch.
type newcomer struct {
	arrived     time.Time // unique within the Target
	clientWaits bool
}

// arrival returns when a newcomer has arrived, and zero for any other flow.
func (f *Flow[T]) arrival() time.Time {
	if f.newcomer == nil {
		return time.Time{}
	}
	return f.newcomer.arrived
}

// newcomerQueue holds the newcomers of a fair queue. Its methods get the heap of the other flows. A cutoff, unless zero, is the time
// after which a call must have arrived to be served newest first.
type newcomerQueue[T any] struct {
	flows      []*Flow[T] // by arrival
	deferred   []deferredFlow[T]
	finish     float64 // like Flow.finish
	backlogged bool    // a flow was left waiting at the latest dispatch
	passes     int     // dispatches of other flows for which the queue has waited since
}

// deferredFlow has had its first dispatch, and has more jobs. It joins the other flows once the newcomers that were waiting at that
// dispatch have had theirs. Otherwise the last of many newcomers would wait for all jobs of those before it.
type deferredFlow[T any] struct {
	flow  *Flow[T]
	until time.Time // the arrival of the last of those newcomers
}

// defers reports whether the jobs that remain after a flow's next dispatch must wait for the newcomers. A waiting client's calls never do.
func (q *newcomerQueue[T]) defers(f *Flow[T]) bool {
	return f.newcomer != nil && !f.newcomer.clientWaits && len(q.flows) > 0
}

func (q *newcomerQueue[T]) postpone(f *Flow[T]) {
	f.deferred = true
	q.deferred = append(q.deferred, deferredFlow[T]{f, q.flows[len(q.flows)-1].newcomer.arrived})
}

// release removes and returns a deferred flow whose wait is over, or returns nil.
func (q *newcomerQueue[T]) release() *Flow[T] {
	if len(q.deferred) == 0 || len(q.flows) > 0 && !q.flows[0].newcomer.arrived.After(q.deferred[0].until) {
		return nil
	}
	f := q.deferred[0].flow
	f.deferred, q.deferred[0], q.deferred = false, deferredFlow[T]{}, q.deferred[1:]
	return f
}

// len returns the number of newcomers and deferred flows.
func (q *newcomerQueue[T]) len() int { return len(q.flows) + len(q.deferred) }

// arrivedBefore counts the flows that have arrived before the given time.
func (q *newcomerQueue[T]) arrivedBefore(t time.Time) int {
	return sort.Search(len(q.flows), func(i int) bool { return !q.flows[i].newcomer.arrived.Before(t) })
}

func (q *newcomerQueue[T]) push(f *Flow[T], virtual float64) {
	if len(q.flows) == 0 {
		q.finish = max(q.finish, virtual)
	}
	q.flows = slices.Insert(q.flows, q.arrivedBefore(f.newcomer.arrived), f)
}

func (q *newcomerQueue[T]) remove(f *Flow[T]) {
	if f.deferred {
		f.deferred, q.deferred = false, slices.DeleteFunc(q.deferred, func(d deferredFlow[T]) bool { return d.flow == f })
		return
	}
	at := q.arrivedBefore(f.newcomer.arrived)
	if at == 0 { // in constant time
		q.flows[0], q.flows = nil, q.flows[1:]
		return
	}
	q.flows = slices.Delete(q.flows, at, at+1)
}

// next returns the flow to serve next, which may be one of the others. It returns nil if no flow waits.
func (q *newcomerQueue[T]) next(others []shareEntry[T], cutoff time.Time) *Flow[T] {
	switch {
	case len(others) > 0 && (len(q.flows) == 0 || others[0].start < q.finish):
		return others[0].flow
	case len(q.flows) == 0:
		return nil
	}
	oldest, newest := q.flows[0], q.flows[len(q.flows)-1]
	if oldest.newcomer.mayGiveUp(cutoff) && newest.newcomer.mayGiveUp(cutoff) {
		return newest
	}
	return oldest
}

func (n *newcomer) mayGiveUp(cutoff time.Time) bool {
	return n.clientWaits && !cutoff.IsZero() && n.arrived.After(cutoff)
}

// serve charges the queue for a newcomer that has left it.
func (q *newcomerQueue[T]) serve(cost, virtual float64) {
	if len(q.flows) == 0 { // credit does not outlast a backlog
		q.finish = virtual
	}
	q.finish += cost / newcomerWeight
	q.backlogged, q.passes = len(q.flows) > 0, 0
}

// correct is like Share.Charge, but a refund earns no credit. That would admit many newcomers at one virtual time, which would then stand
// still during all their second calls.
func (q *newcomerQueue[T]) correct(cost, virtual float64) {
	q.finish = max(q.finish+cost/newcomerWeight, min(q.finish, virtual))
}

// pass records the dispatch of another flow. While regulars outnumber the recently admitted flows, the queue is credited with a part of
// their costs, so that it gets up to as much as all of them. With a higher weight instead, it would wait for a whole round whenever their
// start times are close.
func (q *newcomerQueue[T]) pass(f *Flow[T], cost, virtual float64, others []shareEntry[T]) {
	if len(q.flows) == 0 {
		return
	}
	if f.dispatches >= regularAfter {
		surplus := 2*countRegulars(others) - float64(len(others))
		q.finish -= cost/newcomerWeight - cost/max(surplus, newcomerWeight)
	}
	q.passes++
	if q.passes >= maxNewcomerPasses && !q.backlogged {
		q.finish = min(q.finish, virtual)
	}
}

// countRegulars estimates the number of regulars in a heap.
func countRegulars[T any](entries []shareEntry[T]) (n float64) {
	const samples = 32
	stride := 1 + len(entries)/samples
	for i := 0; i < len(entries); i += stride {
		if entries[i].flow.dispatches >= regularAfter {
			n += float64(stride)
		}
	}
	return n
}

// ahead estimates how many newcomers start before the next dispatch of f.
func (q *newcomerQueue[T]) ahead(f *Flow[T], cutoff time.Time) int {
	switch n := f.newcomer; {
	case f.deferred:
		return q.len() - 1
	case n == nil:
		return min(len(q.flows), newcomerWeight)
	case n.mayGiveUp(cutoff): // it starts soon, or else once it has outlasted the others
		return q.arrivedBefore(cutoff)
	default:
		return q.arrivedBefore(n.arrived)
	}
}

// interleaved estimates how many dispatches the other flows get while the given number of newcomers start.
func (q *newcomerQueue[T]) interleaved(newcomers int, others []shareEntry[T]) float64 {
	perNewcomer := func(flows, regulars float64) float64 { return flows / max(2*regulars-flows, newcomerWeight) }
	flows, regulars, early := float64(len(others)), countRegulars(others), newcomers
	if len(q.deferred) > 0 {
		early = min(q.arrivedBefore(q.deferred[0].until)+1, newcomers)
	}
	released := float64(len(q.deferred))
	return float64(early)*perNewcomer(flows, regulars) + float64(newcomers-early)*perNewcomer(flows+released, regulars+released)
}

// rivals returns the number of flows that the queue counts as in an estimate for f. It includes f if f waits there.
func (q *newcomerQueue[T]) rivals(f *Flow[T], cutoff time.Time) int {
	return min(len(q.flows), max(q.ahead(f, cutoff)+1, newcomerWeight)) + len(q.deferred)
}
