package pace

import (
	"container/heap"
	"time"
)

// timerHeap is a min-heap of throttled flows, ordered by wake time. A flow with work wakes when its throttle allows the next
// dispatch. A flow without work wakes when its throttle is due to be reset.
type timerHeap[T any] []*Flow[T]

// schedule sets a flow's wake time and adds the flow to the heap if it is absent.
func (n *timerHeap[T]) schedule(f *Flow[T], wake time.Time) {
	f.wakeAt = wake
	if f.timerIndex > 0 {
		heap.Fix(n, int(f.timerIndex-1))
		return
	}
	heap.Push(n, f)
}

// remove takes a flow out of the heap if it is present.
func (n *timerHeap[T]) remove(f *Flow[T]) {
	if f.timerIndex > 0 {
		heap.Remove(n, int(f.timerIndex-1))
	}
}

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (n timerHeap[T]) Len() int           { return len(n) }
func (n timerHeap[T]) Less(i, j int) bool { return n[i].wakeAt.Before(n[j].wakeAt) }

func (n timerHeap[T]) Swap(i, j int) {
	n[i], n[j] = n[j], n[i]
	n[i].timerIndex, n[j].timerIndex = int32(i+1), int32(j+1) //nolint:gosec // far fewer flows fit in memory
}

// Push is called by package heap only.
func (n *timerHeap[T]) Push(x any) {
	f := x.(*Flow[T])
	*n = append(*n, f)
	f.timerIndex = int32(len(*n)) //nolint:gosec // as in Swap
}

// Pop is called by package heap only.
func (n *timerHeap[T]) Pop() any {
	last := len(*n) - 1
	f := (*n)[last]
	(*n)[last] = nil
	*n = (*n)[:last]
	f.timerIndex, f.delayed = 0, false
	return f
}
