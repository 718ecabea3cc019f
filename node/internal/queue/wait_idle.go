package queue

import (
	"context"
	"time"
)

// settlePollInterval is how often Settle checks whether any job can still start.
const settlePollInterval = 250 * time.Millisecond

// Settle is like WaitIdle, but ignores jobs that cannot start before ctx's deadline because their target is paused, down or
// rate-limited. If ctx has no deadline, Settle ignores only the jobs of paused targets. It does not wait for a target
// that has only guests, which may never stop arriving.
func (q *Queue) Settle(ctx context.Context) error {
	for q.canProgress(ctx) {
		step, cancel := context.WithTimeout(ctx, settlePollInterval)
		err := q.WaitIdle(step)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// canProgress reports whether any job is running or could start before ctx's deadline.
func (q *Queue) canProgress(ctx context.Context) bool {
	by, bounded := ctx.Deadline()
	found := false
	q.each(func(t *target) { found = found || t.canProgress(by, bounded) })
	return found
}

func (t *target) canProgress(by time.Time, bounded bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy, guests, queued := 0, 0, 0
	for _, p := range t.present {
		if p.tenantQueue.tenant.InMemory() {
			guests++
		}
		switch p.state {
		case withdrawn, suspended:
		case waiting, ordering:
			queued++
		default:
			busy++
		}
	}
	if guests > 0 && guests >= t.backlog {
		return false
	}
	if busy > 0 {
		return true
	}
	now := time.Now()
	switch brief, _ := t.outage.age(now); {
	case t.paused, t.q.keepsBacklog(), t.isOutOfTime():
		return false
	case brief && t.backlog > 0:
		return true
	case t.outage.Holds(now), t.outage.Len() > 0 && queued == 0 && !t.reading:
		return false
	}
	f, wait := t.pace.Next(now)
	switch {
	case f != nil, t.reading, len(t.refills) > 0:
		return true
	case wait.For == 0: // no job is in flight, so this is not a wait for a slot: nothing is queued
		return false
	default:
		return !bounded || now.Add(wait.For).Before(by)
	}
}
