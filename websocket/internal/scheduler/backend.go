package scheduler

import (
	"container/list"
	"slices"
	"time"
)

// maxInterval keeps the interval of a tiny rate from overflowing.
const maxInterval = time.Hour

// backend holds the queue and the limits of one host.
type backend struct {
	queue  list.List // of *Ticket
	moved  bool      // positions have changed since they were announced
	active int
	held   []*Ticket // the active tickets without a client
	usedAt time.Time

	ramp      float64
	fastest   time.Duration // of the successful handshakes
	lastGrant time.Time
	lastRPS   float64 // the ramp at lastGrant
	stretch   float64 // the jitter factor of the interval after lastGrant

	// What the backend has advertised. Each value applies until it expires.
	max                    int
	rps                    float64
	maxExpires, rpsExpires time.Time
}

// unused reports whether the backend can be forgotten.
func (b *backend) unused(now time.Time) bool {
	return b.active == 0 && b.queue.Len() == 0 && now.Sub(b.usedAt) > CapacityTTL && !now.Before(b.readyAt())
}

// interval is the time between two grants at a rate, with the current jitter.
func (b *backend) interval(rps float64) time.Duration {
	return time.Duration(min(b.stretch/rps, maxInterval.Seconds()) * float64(time.Second))
}

// readyAt returns the earliest time at which the ramp and the advertised capacity allow a grant, if no slot is released. A lower ramp
// applies at once, and a higher one from the next grant on.
func (b *backend) readyAt() (at time.Time) {
	if b.lastGrant.IsZero() {
		return at
	}
	times := [3]time.Time{b.lastGrant.Add(b.interval(min(b.lastRPS, b.ramp)))}
	if b.rps > 0 {
		times[1] = slices.MinFunc([]time.Time{b.lastGrant.Add(b.interval(b.rps)), b.rpsExpires}, time.Time.Compare)
	}
	if b.active >= b.max {
		times[2] = b.maxExpires
	}
	return slices.MaxFunc(times[:], time.Time.Compare)
}

// allowsUnpaced reports whether the backend has advertised no rate, and has room for a connection.
func (b *backend) allowsUnpaced(now time.Time) bool {
	return !now.Before(b.rpsExpires) && (b.active < b.max || !now.Before(b.maxExpires))
}

// announce sends the waiters their positions.
func (b *backend) announce() {
	for e, position := b.queue.Front(), 1; e != nil; e, position = e.Next(), position+1 {
		e.Value.(*Ticket).announce(position)
	}
	b.moved = false
}
