// Package scheduler paces a process's connections to backends. Each backend has its own queue and its own slow start, so one that is
// dead or full does not hold up the others. The backends take turns within the process's limits.
package scheduler

import (
	"cmp"
	"container/list"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Limits are the configured limits. All must be positive.
type Limits struct {
	MaxActive, MaxWaiting    int
	ConnectRPS, SlowStartRPS float64
	// RateRises lets quick handshakes exceed ConnectRPS. See Succeeded.
	RateRises bool
}

// Stats is the state of a scheduler.
type Stats struct {
	Active, Waiting, EffectiveMax int
	RampRPS, EffectiveRPS         float64
}

const (
	// announcePause is the shortest time between two rounds of position updates. Each round costs a message per waiter, so
	// the pause is at least pausePerWaiter for each.
	announcePause  = 100 * time.Millisecond
	pausePerWaiter = time.Millisecond
	// A handshake is quick if it takes at most quickMargin longer than the backend's fastest.
	quickMargin = 100 * time.Millisecond
	// CapacityTTL is how long an advertised value applies unless the backend repeats it.
	CapacityTTL = 5 * time.Minute

	never = time.Duration(math.MaxInt64)
)

// Scheduler grants connection slots. It is safe for concurrent use and has no goroutine.
type Scheduler struct {
	limits Limits

	mu              sync.Mutex          // guards the fields below, the backends and the tickets
	backends        map[string]*backend // by host
	turns           []*backend          // those with waiters, the next in turn first
	active, waiting int
	held            int       // the active tickets without a client
	nextGrant       time.Time // the earliest that ConnectRPS allows
	announced       time.Time
	swept           time.Time
	timer           *time.Timer
}

// Ticket is a place in the queue and then a slot, until Release.
type Ticket struct {
	usedAt atomic.Int64 // the last Touch, in Unix milliseconds

	// Granted is closed when the holder may connect.
	Granted chan struct{}
	// Position holds the latest position that the holder has not received, counted from 1 within its backend.
	Position chan int

	scheduler *Scheduler
	backend   *backend
	waiting   *list.Element
	active    bool
	announced int
	evict     func() // nil unless the slot is held
}

// New returns a scheduler whose backends are at the start of their ramps.
func New(l Limits) *Scheduler {
	l.SlowStartRPS = min(l.SlowStartRPS, l.ConnectRPS)
	return &Scheduler{limits: l, backends: map[string]*backend{}}
}

// backendAt returns the state of a backend, which is new if the backend has not been used for CapacityTTL.
func (s *Scheduler) backendAt(host string) *backend {
	now := time.Now()
	if now.Sub(s.swept) >= CapacityTTL {
		s.swept = now
		maps.DeleteFunc(s.backends, func(_ string, b *backend) bool { return b.unused(now) })
	}
	b := s.backends[host]
	if b == nil || b.unused(now) {
		b = &backend{ramp: s.limits.SlowStartRPS, fastest: never}
		s.backends[host] = b
	}
	b.usedAt = now
	return b
}

// TryJoin queues a new session. It returns nil if MaxWaiting sessions wait, and the backend has at least an equal part of them.
func (s *Scheduler) TryJoin(host string) *Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.backendAt(host)
	if s.waiting >= s.limits.MaxWaiting && b.queue.Len()*len(s.turns) >= s.limits.MaxWaiting {
		return nil
	}
	return s.join(b)
}

// Join queues a session that is already admitted, even if the queue is full.
func (s *Scheduler) Join(host string) *Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.join(s.backendAt(host))
}

func (s *Scheduler) join(b *backend) *Ticket {
	t := &Ticket{Granted: make(chan struct{}), Position: make(chan int, 1), scheduler: s, backend: b}
	if b.queue.Len() == 0 {
		s.turns = append(s.turns, b)
	}
	t.waiting = b.queue.PushBack(t)
	s.waiting++
	s.advance()
	if t.waiting != nil {
		t.announce(b.queue.Len())
	}
	return t
}

// dequeue removes a waiting ticket from its queue.
func (s *Scheduler) dequeue(t *Ticket) {
	b := t.backend
	b.queue.Remove(t.waiting)
	t.waiting, b.moved = nil, b.queue.Len() > 0
	s.waiting--
	if b.queue.Len() == 0 {
		s.turns = slices.DeleteFunc(s.turns, func(other *backend) bool { return other == b })
	}
}

// Unlimited returns a granted ticket that counts against nothing, for a connection that is paced elsewhere.
func Unlimited() *Ticket {
	t := &Ticket{Granted: make(chan struct{})}
	close(t.Granted)
	return t
}

func (t *Ticket) scheduled() bool { return t != nil && t.scheduler != nil }

// Release gives up the place or the slot. Further calls do nothing, nor does a call on nil.
func (t *Ticket) Release() {
	if !t.scheduled() {
		return
	}
	s := t.scheduler
	s.update(func() {
		if t.waiting != nil {
			s.dequeue(t)
		}
		t.endHold()
		if t.active {
			s.active--
			t.backend.active--
		}
		t.active, t.backend.usedAt = false, time.Now()
	})
}

func (t *Ticket) announce(position int) {
	if position == t.announced {
		return
	}
	t.announced = position
	select {
	case <-t.Position:
	default:
	}
	t.Position <- position
}

// Succeeded doubles a backend's ramp after a successful handshake.
//
// With RateRises and a full ramp, a quick handshake also starts the next one. The paced grants then add to the concurrent handshakes,
// until these slow down. A backend that stops responding gets only the paced grants.
func (s *Scheduler) Succeeded(host string, took time.Duration) {
	s.update(func() {
		b := s.backendAt(host)
		b.fastest = min(b.fastest, took)
		rises := s.limits.RateRises && b.ramp == s.limits.ConnectRPS && took <= b.fastest+quickMargin
		if rises && b.queue.Len() > 0 && s.hasSlot() && b.allowsUnpaced(time.Now()) {
			s.activate(b)
		}
		b.ramp = min(2*b.ramp, s.limits.ConnectRPS)
	})
}

// Failed resets a backend's ramp after a failed handshake.
func (s *Scheduler) Failed(host string) {
	s.update(func() { s.backendAt(host).ramp = s.limits.SlowStartRPS })
}

// Advertise applies a backend's capacity for CapacityTTL, capped at the configured limits. A value that is not positive changes
// nothing.
func (s *Scheduler) Advertise(host string, maxConnections int, connectRPS float64) {
	if maxConnections <= 0 && !(connectRPS > 0) {
		return
	}
	s.update(func() {
		b, expires := s.backendAt(host), time.Now().Add(CapacityTTL)
		if maxConnections > 0 {
			b.max, b.maxExpires = maxConnections, expires
		}
		if connectRPS > 0 {
			b.rps, b.rpsExpires = connectRPS, expires
		}
	})
}

// Stats returns the current state. The ramp and the effective limits are those of the most restrictive backend.
func (s *Scheduler) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := Stats{Active: s.active, Waiting: s.waiting, EffectiveMax: s.limits.MaxActive, EffectiveRPS: s.limits.ConnectRPS}
	now := time.Now()
	for _, b := range s.backends {
		if !b.unused(now) {
			stats.RampRPS = min(cmp.Or(stats.RampRPS, b.ramp), b.ramp)
		}
		if now.Before(b.maxExpires) {
			stats.EffectiveMax = min(stats.EffectiveMax, b.max)
		}
		if now.Before(b.rpsExpires) {
			stats.EffectiveRPS = min(stats.EffectiveRPS, b.rps)
		}
	}
	stats.RampRPS = cmp.Or(stats.RampRPS, s.limits.SlowStartRPS)
	stats.EffectiveRPS = min(stats.EffectiveRPS, stats.RampRPS)
	return stats
}

func (s *Scheduler) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.advance()
}

// next returns the first backend that may get a grant now, or else how long it takes until there may be one.
func (s *Scheduler) next(now time.Time) (_ *backend, wait time.Duration) {
	wait = never
	if s.waiting == 0 || !s.hasSlot() {
		return nil, wait
	}
	if now.Before(s.nextGrant) {
		return nil, s.nextGrant.Sub(now)
	}
	for _, b := range s.turns {
		at := b.readyAt()
		if !now.Before(at) {
			return b, 0
		}
		wait = min(wait, at.Sub(now))
	}
	return nil, wait
}

// grant is activate within the rates. It ends the backend's turn.
func (s *Scheduler) grant(b *backend, now time.Time) {
	s.turns = append(slices.DeleteFunc(s.turns, func(other *backend) bool { return other == b }), b)
	s.activate(b)
	b.lastGrant, b.lastRPS, b.stretch = now, b.ramp, 1+rand.Float64()/10
	s.nextGrant = now.Add(b.interval(s.limits.ConnectRPS))
}

// hasSlot leaves out the holds, which must not keep a client waiting.
func (s *Scheduler) hasSlot() bool { return s.active-s.held < s.limits.MaxActive }

// activate gives a slot to a backend's first waiter.
func (s *Scheduler) activate(b *backend) {
	t := b.queue.Front().Value.(*Ticket)
	s.dequeue(t)
	t.active = true
	close(t.Granted)
	s.active++
	b.active++
}

// advance grants and announces what is due, and sets the timer for what is not.
func (s *Scheduler) advance() {
	now := time.Now()
	b, wait := s.next(now)
	for ; b != nil; b, wait = s.next(now) {
		s.grant(b, now)
	}
	pause := s.announced.Add(max(announcePause, time.Duration(s.waiting)*pausePerWaiter)).Sub(now)
	for _, b := range s.turns {
		b.evictHolds(now)
		if b.moved && pause > 0 {
			wait = min(wait, pause)
		} else if b.moved {
			b.announce()
			s.announced = now
		}
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	if wait != never {
		s.timer = time.AfterFunc(wait, func() { s.update(func() {}) })
	}
}
