// Package hostlimit makes the limits in a host's own entry cover every request to that host.
//
// Requests reach a host from several senders: the host's queues for http and https, each pool that has a backend there,
// and the direct attempts of POST /proxy. Each sender orders its own work fairly, and takes a Ticket from the host's
// Limiter just before it starts a request. No request therefore waits here with a permit.
//
// A sender that is refused joins a line. When the limits have room, the Limiter wakes the next sender, and admits no
// other until that one has taken a Ticket or has returned from its wake function. Senders thus take turns, one request
// each. A sender whose client waits passes the senders of jobs, but not twice in a row.
//
// The Limiter's lock is the innermost one: it calls nothing while it holds the lock.
package hostlimit

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// Limiter enforces the limits of one host. It is safe for concurrent use.
type Limiter struct {
	active atomic.Bool   // the host has a limit
	inLine *atomic.Int64 // that of the Set

	mu     sync.Mutex // guards the fields below, and those of the Senders
	budget pace.HostBudget
	line   []*Sender
	turn   *Sender // the sender that is being woken, until it has taken a Ticket
	waking bool    // a wake function is running
	passed bool    // the latest turn has gone to a client past a sender of jobs
	timer  *time.Timer

	direct  Sender          // stands for all waiters
	waiters []chan<- Ticket // of Await, oldest first
}

// Sender is a queue or a pool that sends requests to a host. A nil Sender has no limits.
type Sender struct {
	limiter *Limiter
	wake    func()
	inLine  bool
	client  bool // a client waits for one of the requests that were refused
}

// Request describes a request that is about to start.
type Request struct {
	ClientWaits bool
	// Slotless marks a message that starts no work. It obeys only the rate limit, and never joins the line.
	Slotless bool
}

// Ticket is a request's part of the limits. Its holder must call Done or Cancel, and guards it. A nil Ticket does
// nothing.
type Ticket struct {
	limiter *Limiter // nil once it has ended
	charge  pace.HostCharge
}

// NewSender returns a Sender. The Limiter calls wake, without any lock, when it is the sender's turn after a refusal.
func (l *Limiter) NewSender(wake func()) *Sender { return &Sender{limiter: l, wake: wake} }

// Limiter returns the sender's Limiter, or nil if the host has no limit at present.
func (s *Sender) Limiter() *Limiter {
	if s == nil || !s.limiter.active.Load() {
		return nil
	}
	return s.limiter
}

// Wait returns what delays a request. If anything does, the sender is woken later. For a slotless request it is not,
// and must ask again after Wait.For.
func (s *Sender) Wait(r Request, now time.Time) pace.Wait {
	l := s.Limiter()
	if l == nil {
		return pace.Wait{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wait(s, r, now)
}

// Take is Wait, and counts the request if nothing delays it. The Ticket is nil if the host has no limit.
func (s *Sender) Take(r Request, now time.Time) (*Ticket, pace.Wait) {
	l := s.Limiter()
	if l == nil {
		return nil, pace.Wait{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if wait := l.wait(s, r, now); wait.Reason != pace.NoWait {
		return nil, wait
	}
	if !r.Slotless {
		l.endTurn(s)
	}
	t := &Ticket{l, l.budget.Take(r.Slotless, now)}
	l.advance(now)
	return t, pace.Wait{}
}

func (l *Limiter) wait(s *Sender, r Request, now time.Time) pace.Wait {
	wait := l.budget.Wait(r.Slotless, now)
	if r.Slotless {
		return wait
	}
	if wait.Reason == pace.NoWait && !l.isNext(s) {
		wait.Reason = pace.WaitFairShare
	}
	if wait.Reason != pace.NoWait {
		l.join(s, r.ClientWaits, now)
	}
	return wait
}

func (l *Limiter) isNext(s *Sender) bool {
	if l.turn != nil {
		return l.turn == s
	}
	return len(l.line) == 0 || l.line[l.next()] == s
}

// next returns the position of the sender whose turn comes next. The line must not be empty.
func (l *Limiter) next() int {
	if l.passed {
		return 0
	}
	return max(slices.IndexFunc(l.line, func(s *Sender) bool { return s.client }), 0)
}

func (l *Limiter) join(s *Sender, client bool, now time.Time) {
	s.client = s.client || client
	if !s.inLine {
		s.inLine = true
		l.line = append(l.line, s)
		l.inLine.Add(1)
		l.advance(now)
	}
}

// pop removes the next sender from the line.
func (l *Limiter) pop() *Sender {
	at := l.next()
	s := l.line[at]
	l.line = slices.Delete(l.line, at, at+1)
	l.inLine.Add(-1)
	l.passed = at > 0
	s.inLine, s.client = false, false
	return s
}

// endTurn records that the sender for which isNext holds starts a request.
func (l *Limiter) endTurn(s *Sender) {
	if l.turn == s {
		l.turn = nil
	} else if s.inLine {
		l.pop()
	}
}

// advance schedules the next turn, unless a request must end first.
func (l *Limiter) advance(now time.Time) {
	if len(l.line) == 0 || l.waking {
		return
	}
	wait := l.budget.Wait(false, now)
	switch {
	case wait.Reason != pace.NoWait && wait.For == 0:
	case l.timer == nil:
		l.timer = time.AfterFunc(wait.For, l.giveTurns)
	default:
		l.timer.Reset(wait.For)
	}
}

// giveTurns serves the line for as long as the limits have room.
func (l *Limiter) giveTurns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.waking && len(l.line) > 0 && l.budget.Wait(false, time.Now()).Reason == pace.NoWait {
		s := l.pop()
		if s == &l.direct {
			l.serveWaiter(time.Now())
			continue
		}
		l.turn, l.waking = s, true
		l.mu.Unlock()
		s.wake()
		l.mu.Lock()
		l.turn, l.waking = nil, false
	}
	l.advance(time.Now())
}

func (l *Limiter) serveWaiter(now time.Time) {
	if len(l.waiters) == 0 {
		return
	}
	l.waiters[0] <- Ticket{l, l.budget.Take(false, now)}
	l.waiters = l.waiters[1:]
	if len(l.waiters) > 0 {
		l.join(&l.direct, true, now)
	}
}

// HasRoom reports whether a new request could start now.
func (l *Limiter) HasRoom(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasRoom(now)
}

func (l *Limiter) hasRoom(now time.Time) bool {
	return l.turn == nil && len(l.line) == 0 && l.budget.Wait(false, now).Reason == pace.NoWait
}

// TakeDirect returns a Ticket for a direct attempt, or nil if the attempt would have to wait.
func (l *Limiter) TakeDirect(now time.Time) *Ticket {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasRoom(now) {
		return nil
	}
	return &Ticket{l, l.budget.Take(false, now)}
}

// Await waits for the turn of a direct attempt. It returns nil if ctx ends first.
func (l *Limiter) Await(ctx context.Context) *Ticket {
	granted := make(chan Ticket, 1)
	l.mu.Lock()
	l.waiters = append(l.waiters, granted)
	l.join(&l.direct, true, time.Now())
	l.mu.Unlock()
	select {
	case t := <-granted:
		return &t
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.Index(l.waiters, granted)
	if at < 0 {
		return new(<-granted)
	}
	l.waiters = slices.Delete(l.waiters, at, at+1)
	return nil
}

// Bottleneck is pace.HostBudget.Bottleneck for requests with the given number of tokens each.
func (l *Limiter) Bottleneck(requests, tokens float64, now time.Time) pace.Bottleneck {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.budget.CountsTokens() {
		tokens = 1
	}
	return l.budget.Bottleneck(requests, max(tokens, 1), now)
}

// TotalSlots is pace.HostBudget.TotalSlots.
func (l *Limiter) TotalSlots() (int, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.budget.TotalSlots()
}

// Rate returns this node's part of the rate limit.
func (l *Limiter) Rate() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.budget.Budget().Rate()
}

// Usage is a snapshot of a Limiter.
type Usage struct {
	Waiting bool // a sender is in line
	Budget  pace.Budget
}

// Usage returns the current use of the limits.
func (l *Limiter) Usage() Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Usage{len(l.line) > 0 || l.waking, *l.budget.Budget()}
}

func (l *Limiter) configure(s pace.Settings, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.budget.Configure(s, now)
	l.active.Store(s.HostWide != pace.HostWide{})
	l.advance(now)
}

// CountsTokens reports whether the cost of the request is its number of tokens.
func (t *Ticket) CountsTokens() bool {
	if t == nil || t.limiter == nil {
		return false
	}
	t.limiter.mu.Lock()
	defer t.limiter.mu.Unlock()
	return t.limiter.budget.CountsTokens()
}

// SetCost charges the request's estimated cost, and must follow Take soon. A later call replaces the estimate.
func (t *Ticket) SetCost(cost float64, now time.Time) {
	if t == nil || t.limiter == nil {
		return
	}
	l := t.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	l.budget.SetCost(&t.charge, cost, now)
	l.advance(now)
}

// Move returns a Ticket that replaces t. Done and Cancel then do nothing for t.
func (t *Ticket) Move() *Ticket {
	if t == nil || t.limiter == nil {
		return nil
	}
	moved := *t
	t.limiter = nil
	return &moved
}

// Done ends a request that was sent. Only the first call of Done or Cancel has an effect.
func (t *Ticket) Done(now time.Time) { t.end(true, now) }

// Cancel ends a request that was not sent.
func (t *Ticket) Cancel(now time.Time) { t.end(false, now) }

func (t *Ticket) end(sent bool, now time.Time) {
	if t == nil || t.limiter == nil {
		return
	}
	l := t.limiter
	t.limiter = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.budget.Done(&t.charge, sent, now)
	l.advance(now)
}
