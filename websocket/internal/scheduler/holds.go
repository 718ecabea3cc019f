package scheduler

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Hold marks a slot as that of a connection without a client, which does not count towards MaxActive. If a waiter needs the slot
// within the backend's advertised limit, evict is called once, in a goroutine. A call on nil does nothing.
func (t *Ticket) Hold(evict func()) {
	if !t.scheduled() {
		return
	}
	t.scheduler.update(func() {
		if t.active && t.evict == nil {
			t.evict = sync.OnceFunc(func() { go evict() })
			t.backend.held = append(t.backend.held, t)
			t.scheduler.held++
		}
	})
}

// Touch notes a message on the slot's connection. A call on nil does nothing.
func (t *Ticket) Touch(now time.Time) {
	if t != nil {
		t.usedAt.Store(now.UnixMilli())
	}
}

// EndHold undoes Hold, even if that exceeds MaxActive. A call on nil does nothing.
func (t *Ticket) EndHold() {
	if t.scheduled() {
		t.scheduler.update(t.endHold)
	}
}

func (t *Ticket) endHold() {
	if t.evict != nil {
		t.evict = nil
		t.backend.held = slices.DeleteFunc(t.backend.held, func(other *Ticket) bool { return other == t })
		t.scheduler.held--
	}
}

// evictHolds ends the holds that have been quiet longest, as far as the waiters need their slots.
func (b *backend) evictHolds(now time.Time) {
	needed := min(b.active+b.queue.Len()-b.max, len(b.held))
	if needed <= 0 || !now.Before(b.maxExpires) {
		return
	}
	slices.SortStableFunc(b.held, func(x, y *Ticket) int { return cmp.Compare(x.usedAt.Load(), y.usedAt.Load()) })
	for _, t := range b.held[:needed] {
		t.evict()
	}
}
