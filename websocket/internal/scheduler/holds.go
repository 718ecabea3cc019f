package scheduler

import (
	"slices"
	"sync"
	"time"
)

// Hold marks a slot as that of a connection without a client, which does not count towards MaxActive. If a waiter needs the slot
// within the backend's advertised limit, evict is called once, in a goroutine. A call on nil does nothing.
func (t *Ticket) Hold(evict func()) {
	if t == nil {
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

// EndHold undoes Hold, even if that exceeds MaxActive. A call on nil does nothing.
func (t *Ticket) EndHold() {
	if t != nil {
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

// evictHolds ends the oldest holds, as far as the waiters need their slots.
func (b *backend) evictHolds(now time.Time) {
	if now.Before(b.maxExpires) {
		for i := range min(b.active+b.queue.Len()-b.max, len(b.held)) {
			b.held[i].evict()
		}
	}
}
