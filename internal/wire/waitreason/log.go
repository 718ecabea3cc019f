package waitreason

import (
	"math"
	"slices"
	"time"
)

// maxSpans bounds the memory of a Log, and the time of each of its operations.
const maxSpans = 32

// Log records what has delayed a target or a tenant queue over time, so that a waiting job needs no record of its own. The zero Log
// is empty, and allocates nothing until something waits. It is not safe for concurrent use.
type Log struct {
	spans *[]span // oldest first; a pointer, because every tenant queue has a Log and few use it
}

// A span lasts until the start of the next one.
type span struct {
	start  int64 // Unix ns
	reason Reason
}

func (l Log) all() []span {
	if l.spans == nil {
		return nil
	}
	return *l.spans
}

// latest returns the last span. The time before the first span has no reason.
func latest(spans []span) span {
	if len(spans) == 0 {
		return span{start: math.MinInt64}
	}
	return spans[len(spans)-1]
}

// Record notes the reason that applies from now on. None ends a wait.
func (l *Log) Record(r Reason, now time.Time) {
	spans, at := l.all(), now.UnixNano()
	if latest(spans).reason == r {
		return
	}
	for len(spans) > 0 && latest(spans).start >= at {
		spans = spans[:len(spans)-1]
	}
	if len(spans) == maxSpans {
		spans = dropLeast(spans, at)
	}
	if latest(spans).reason != r {
		spans = append(spans, span{at, r})
	}
	if l.spans == nil {
		l.spans = new([]span)
	}
	*l.spans = spans
}

// dropLeast removes the span that is shortest for its age, because it is the smallest part of any wait that includes it.
func dropLeast(spans []span, now int64) []span {
	least, leastShare := 0, math.Inf(1)
	for i, s := range spans[:len(spans)-1] {
		if share := float64(spans[i+1].start-s.start) / float64(now-s.start); share < leastShare {
			least, leastShare = i, share
		}
	}
	spans = slices.Delete(spans, least, least+1)
	return slices.CompactFunc(spans, func(a, b span) bool { return a.reason == b.reason })
}

// binding chooses between the reasons of a target and of one of its tenant queues. A queue that waits for a limit of its own would
// not use a free slot of the target.
func binding(target, queue Reason) Reason {
	if queue == None || target.stopsTarget() {
		return target
	}
	return queue
}

// Current returns what delays the jobs of a tenant queue now.
func Current(target, queue Log) Reason {
	return binding(latest(target.all()).reason, latest(queue.all()).reason)
}

// Since returns what has delayed the jobs of a tenant queue for the longest time between since and now.
func Since(target, queue Log, since, now time.Time) Reason {
	var tally Tally
	targetSpans, queueSpans := target.all(), queue.all()
	for from, end := since.UnixNano(), now.UnixNano(); end > from; {
		t, q := latest(targetSpans), latest(queueSpans)
		start := max(t.start, q.start, from)
		tally.Add(binding(t.reason, q.reason), end-start)
		if t.start == start {
			targetSpans = targetSpans[:len(targetSpans)-1]
		}
		if q.start == start {
			queueSpans = queueSpans[:len(queueSpans)-1]
		}
		end = min(end, start)
	}
	return tally.Main()
}
