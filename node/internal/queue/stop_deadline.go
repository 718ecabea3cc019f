package queue

import (
	"slices"
	"time"
)

const (
	// recentAttempts is how many attempts predict the duration of the next.
	recentAttempts = 8
	// outlierAttempts is how many of them it takes to ignore the longest as an outlier.
	outlierAttempts = 3
	// attemptMargin is the least time that must remain after an attempt, for recording its start and its outcome.
	attemptMargin = 250 * time.Millisecond
)

// attemptTimes holds the durations of a target's latest attempts, except for the calls of waiting clients.
type attemptTimes struct {
	took    [recentAttempts]time.Duration
	count   uint
	firstAt time.Time // the start of the first attempt, while it is in flight
}

func (t *Turn) isTimed() bool { return !t.place.direct && !t.place.tenantQueue.holdsCalls }

func (a *attemptTimes) start(at time.Time) {
	if a.count == 0 && a.firstAt.IsZero() {
		a.firstAt = at
	}
}

func (a *attemptTimes) add(took time.Duration) {
	a.took[a.count%recentAttempts] = took
	a.count++
}

// expected returns how long the next attempt may take.
func (a *attemptTimes) expected(now time.Time) time.Duration {
	sorted := a.took
	slices.Sort(sorted[:])
	took := sorted[recentAttempts-1]
	if a.count >= outlierAttempts {
		took = sorted[recentAttempts-2]
	} else if a.count == 0 && !a.firstAt.IsZero() {
		took = now.Sub(a.firstAt)
	}
	return took + max(took/4, attemptMargin)
}

// FinishBy keeps the queue from starting work that would probably be in flight at deadline, when a shutdown cuts it.
// Such work stays in the store. The calls of waiting clients still start.
func (q *Queue) FinishBy(deadline time.Time) { q.finishBy.Store(&deadline) }

// isOutOfTime reports whether an attempt that starts now would probably be cut.
func (t *target) isOutOfTime() bool {
	deadline := t.q.finishBy.Load()
	if deadline == nil || t.outOfTime {
		return t.outOfTime
	}
	now := time.Now()
	t.outOfTime = now.Add(t.attempts.expected(now)).After(*deadline) // it stays set, because skipped queues do not return
	return t.outOfTime
}
