// Package budget makes the messages of one direction wait for memory.
//
// A message's size is unknown until it has been read, so its lease grows. Half-read messages could then take all the memory and
// wait for each other. The oldest one may therefore overdraw, once most of the complete messages have left. Those may in turn wait
// for a peer that reads only after it has written, so a pool that has granted nothing for a while lets one more message overdraw.
package budget

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// FreeBytes is what a message or a queue may take without a lease, so that small messages never wait behind large ones.
	FreeBytes = 32 << 10
	// stallPause is how long a pool grants nothing before it lets a message overdraw. A stalled peer is dropped after 10 s, which
	// bounds how many do.
	stallPause = 500 * time.Millisecond
	// shareDivisor limits a pool to a third of what others leave. The pools of both directions then take half of the budget.
	shareDivisor = 3
)

// Source is the budget that pools share with other users.
type Source interface {
	Available() int64
	Charge(bytes int64)
}

// Pool grants memory to the oldest message first. It is safe for concurrent use. A nil Pool grants everything.
type Pool struct {
	source Source

	mu         sync.Mutex // guards the fields below and those of the leases
	used       int64
	growing    int64 // the part of used whose messages are incomplete
	overdrafts int   // leases that grow without waiting
	messages   uint64
	waiters    []*waiter // oldest message first
	stall      *time.Timer
	lastInTurn map[string]chan struct{} // by session; closed when its latest GrowInTurn returns
}

// New returns a pool, or nil if source is nil.
func New(source Source) *Pool {
	if source == nil {
		return nil
	}
	return &Pool{source: source, lastInTurn: make(map[string]chan struct{})}
}

// Lease is the memory of one message or queue. One goroutine at a time may call its methods, and the last call must be Set(0).
type Lease struct {
	pool      *Pool
	bytes     int64
	message   uint64 // the position among the messages; 0 unless the lease is growing
	overdraft bool
}

type waiter struct {
	lease   *Lease
	bytes   int64
	granted chan struct{}
}

// Lease returns an empty lease.
func (p *Pool) Lease() Lease { return Lease{pool: p} }

// Contended reports whether a message is waiting, or the next one would.
func (p *Pool) Contended() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiters) > 0 || p.used > p.share()
}

// Awaited reports whether a message is waiting.
func (p *Pool) Awaited() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiters) > 0
}

func (p *Pool) share() int64 { return max(p.source.Available()+p.used, 0) / shareDivisor }

// Grow waits until the lease may have the given size. It returns false if cancel is closed first.
func (l *Lease) Grow(cancel <-chan struct{}, bytes int64) bool {
	p := l.pool
	if p == nil {
		return true
	}
	w := &waiter{lease: l, bytes: bytes, granted: make(chan struct{})}
	p.mu.Lock()
	if l.message == 0 {
		p.messages++
		l.message, p.growing = p.messages, p.growing+l.bytes
	}
	if l.overdraft {
		p.grant(w)
	} else {
		i, _ := slices.BinarySearchFunc(p.waiters, l.message, func(w *waiter, n uint64) int { return cmp.Compare(w.lease.message, n) })
		p.waiters = slices.Insert(p.waiters, i, w)
		p.serve(false)
	}
	p.mu.Unlock()
	select {
	case <-w.granted:
		return true
	case <-cancel:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiters = slices.DeleteFunc(p.waiters, func(other *waiter) bool { return other == w })
		p.serve(false)
		return false
	}
}

// GrowInTurn is Grow for one of a session's sockets. They queue one at a time, so that a session with many delays the
// others no more than a session with one. The pool must not be nil.
func (l *Lease) GrowInTurn(cancel <-chan struct{}, session string, bytes int64) bool {
	p, done := l.pool, make(chan struct{})
	p.mu.Lock()
	earlier := p.lastInTurn[session]
	p.lastInTurn[session] = done
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.lastInTurn[session] == done {
			delete(p.lastInTurn, session)
		}
		close(done)
	}()
	if earlier != nil {
		select {
		case <-earlier:
		case <-cancel:
			return false
		}
	}
	return l.Grow(cancel, bytes)
}

// Set records, without waiting, the size of complete messages. Up to FreeBytes count as nothing.
func (l *Lease) Set(bytes int64) {
	if bytes <= FreeBytes {
		bytes = 0
	}
	p := l.pool
	if p == nil || bytes == l.bytes && l.message == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.message != 0 {
		p.growing -= l.bytes
	}
	if l.overdraft {
		p.overdrafts--
	}
	p.resize(l, bytes)
	l.message, l.overdraft = 0, false
	p.serve(false)
}

func (p *Pool) resize(l *Lease, bytes int64) {
	p.source.Charge(bytes - l.bytes)
	p.used, l.bytes = p.used+bytes-l.bytes, bytes
}

func (p *Pool) grant(w *waiter) {
	p.growing += w.bytes - w.lease.bytes
	p.resize(w.lease, w.bytes)
	close(w.granted)
}

// serve grants what it can, and at least one waiter if the pool has stalled. p.mu is held.
func (p *Pool) serve(stalled bool) {
	for ; len(p.waiters) > 0; stalled = false {
		w, share := p.waiters[0], p.share()
		if p.used+w.bytes-w.lease.bytes > share {
			if !stalled && (p.overdrafts > 0 || p.used-p.growing > share/2) {
				break
			}
			w.lease.overdraft = true
			p.overdrafts++
		}
		p.waiters = slices.Delete(p.waiters, 0, 1)
		p.grant(w)
		p.stopTimer()
	}
	if len(p.waiters) == 0 {
		p.stopTimer()
	} else if p.stall == nil {
		p.stall = time.AfterFunc(stallPause, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.serve(true)
		})
	}
}

func (p *Pool) stopTimer() {
	if p.stall != nil {
		p.stall.Stop()
		p.stall = nil
	}
}
