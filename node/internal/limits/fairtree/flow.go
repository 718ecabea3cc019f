package fairtree

import (
	"container/list"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/patience"
)

// Under overload, first in, first out starts each call just before its client's timeout, so the backend works for nobody. A proxy in front
// may hide the hang-ups. A flow therefore serves its newest call first while it overflows: it has stood for standingTime, and gets more
// calls than it answers. A burst, or clients that wait for their responses, never make it overflow.

const (
	standingTime = time.Second
	// patientTurn is how often the oldest call of an overflowing flow starts, if no hang-ups show which clients are patient.
	patientTurn = 20
	// shortFactor is how many times cheaper than another a call must be to count as short.
	shortFactor = 4
	// priorityWeight is the weight of a priority relative to the next lower one.
	priorityWeight = 9
	// maxIdleFlows bounds the flows that an account with a backlog keeps only for their usage.
	maxIdleFlows = 32
	// returningWeight favours the strangers who have had a response, so that they finish what they have begun, such as a purchase.
	returningWeight = 4
)

// class is the calls for which a target has room or not.
type class struct {
	kind    *kinds.Kind
	backend uint64
}

// flow holds an account's calls of one kind and priority.
type flow[T any] struct {
	account *account[T]
	class
	rank      int
	returning bool
	calls     list.List // of *Call[T], by arrival
	usage     usage

	queue      *kindQueue[T] // nil while no call waits
	index      int           // in queue
	key        float64       // a copy of the account's, which changes one flow at a time
	activation uint64        // breaks ties

	arrived, answered rate // since the flow has been standing
	patience          patience.Estimate
	passed            int // calls that have started since the oldest did
}

// rate is a count that fades within fadeTime.
type rate struct {
	count float64
	at    time.Time
}

func (r rate) value(now time.Time) float64 {
	return r.count * math.Exp(-float64(now.Sub(r.at))/float64(fadeTime))
}

func (r *rate) add(now time.Time) { r.count, r.at = r.value(now)+1, now }

func (f *flow[T]) oldest() *Call[T] { return f.calls.Front().Value.(*Call[T]) }

// standing reports whether calls wait for long, or for so long that clients give up. No call of an impatient script reaches standingTime.
func (f *flow[T]) standing(now time.Time) bool {
	return now.Sub(f.oldest().Arrived) > standingTime || f.patience.Limit(now) > 0
}

func (f *flow[T]) overflows(now time.Time) bool {
	const margin = 1.05
	return f.standing(now) && f.arrived.value(now) > margin*f.answered.value(now)+1
}

// next returns the call that starts first. One that has outlasted the abandoned calls has a patient client, and keeps its position.
func (f *flow[T]) next(now time.Time) *Call[T] {
	oldest, limit := f.oldest(), f.patience.Limit(now)
	hasTurn := limit == 0 && f.passed >= patientTurn-1
	outlasted := limit > 0 && now.Sub(oldest.Arrived) > limit
	if hasTurn || outlasted || !f.overflows(now) {
		return oldest
	}
	return f.calls.Back().Value.(*Call[T])
}

// finish returns the flow's usage after its next call, relative to its priority.
func (f *flow[T]) finish(now float64) float64 {
	finish := (f.usage.value(now) + f.kind.Expected().Seconds()) * math.Pow(priorityWeight, float64(f.rank))
	if f.returning {
		return finish / returningWeight
	}
	return finish
}

// insertByArrival adds a call to a list. It searches from the nearer end, where the call nearly always belongs.
func insertByArrival[T any](calls *list.List, c *Call[T]) *list.Element {
	if first := calls.Front(); first == nil || c.before(first.Value.(*Call[T])) {
		return calls.PushFront(c)
	}
	at := calls.Back()
	for c.before(at.Value.(*Call[T])) {
		at = at.Prev()
	}
	return calls.InsertAfter(c, at)
}

// kindQueue is a min-heap of a group's flows of one kind, by the usage of their accounts. It implements heap.Interface.
type kindQueue[T any] struct {
	class
	flows []*flow[T]
}

func (q *kindQueue[T]) Len() int           { return len(q.flows) }
func (q *kindQueue[T]) Less(i, j int) bool { return q.flows[i].hasLessUsage(q.flows[j]) }

func (f *flow[T]) hasLessUsage(other *flow[T]) bool {
	a, b := f.key, other.key
	return a < b || a == b && f.activation < other.activation
}

func (q *kindQueue[T]) Swap(i, j int) {
	q.flows[i], q.flows[j] = q.flows[j], q.flows[i]
	q.flows[i].index, q.flows[j].index = i, j
}

func (q *kindQueue[T]) Push(x any) {
	f := x.(*flow[T])
	f.index, q.flows = len(q.flows), append(q.flows, f)
}

func (q *kindQueue[T]) Pop() any {
	last := len(q.flows) - 1
	f := q.flows[last]
	q.flows[last], q.flows = nil, q.flows[:last]
	return f
}
