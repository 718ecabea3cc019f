// Package sendlimit keeps the attempts of jobs and webhooks within a budget of file descriptors.
//
// It counts connections rather than attempts, because one HTTP/2 connection carries many. Any target may use most of the budget. The
// rest is for those that have just finished a job quickly. A new target cannot be told from a slow one, so half of that rest also
// admits the latest arrivals, a few each second.
package sendlimit

import (
	"container/list"
	"context"
	"log/slog"
	"net/http/httptrace"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

const (
	// dialCost is reserved until an attempt has a connection. A lookup asks for IPv4 and IPv6 at once, and a dial may try both.
	dialCost = 2
	// quickTime is the longest attempt after which a target counts as quick.
	quickTime = 10 * time.Second
	maxQuick  = 16384
	// recentTime is how long a waiter counts as a recent arrival.
	recentTime   = 3 * time.Second
	pollInterval = 250 * time.Millisecond
)

// Limiter admits attempts. It is safe for concurrent use, and nil limits nothing.
type Limiter struct {
	Budget int
	// Conns returns the number of the node's open connections, and CloseIdle closes some that are idle.
	Conns     func() int
	CloseIdle func()
	Logger    *slog.Logger

	fullLog ratelog.Limiter

	mu                 sync.Mutex // guards the fields below
	attempts, dialing  int
	passed             int             // the attempts that were admitted as preferred
	quick              map[string]bool // by target
	preferred, waiters list.List       // of *waiter, oldest first; those of quick targets are preferred
	polling            bool
}

type waiter struct {
	since    time.Time
	admitted chan struct{}
}

// Permit admits one attempt, which must use its Context.
type Permit struct {
	Context context.Context
	// Waited is set if the attempt was not admitted at once.
	Waited bool

	target    string
	start     time.Time
	preferred bool
	connected func() // frees dialCost; nil if none was reserved
}

// quickRoom returns the part of the budget that slow targets leave free.
func (l *Limiter) quickRoom() int { return min(l.Budget/8, 2048) }

func (l *Limiter) free() int { return l.Budget - l.Conns() - dialCost*l.dialing }

// HasSpare reports whether a descriptor for a file would still leave room for the attempts at other targets.
func (l *Limiter) HasSpare() bool { return l == nil || l.Budget-l.Conns() > 2*l.quickRoom() }

// fewAttempts reports whether an attempt may start even if clients have used up the budget.
func (l *Limiter) fewAttempts() bool { return l.attempts <= l.quickRoom()/8 }

// Acquire waits until an attempt at a target may start. It reports false if ctx ends or the deadline passes first. Otherwise the
// caller must call Release.
func (l *Limiter) Acquire(ctx context.Context, target string, deadline time.Time) (_ Permit, ok bool) {
	p := Permit{Context: ctx, target: target}
	if l == nil {
		return p, true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fewAttempts() && l.free() > l.quickRoom() { // the common case allocates nothing
		l.attempts++
		p.start = time.Now()
		return p, true
	}
	w, queue := &waiter{time.Now(), make(chan struct{}, 1)}, &l.waiters
	if p.preferred = l.quick[target]; p.preferred {
		queue = &l.preferred
	}
	entry := queue.PushBack(w)
	l.admitWaiters()
	if p.Waited = len(w.admitted) == 0; p.Waited && !l.await(ctx, w, deadline) {
		queue.Remove(entry)
		return p, false
	}
	connected := sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.dialing--
		l.admitWaiters()
	})
	p.Context = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected() }})
	p.start, p.connected = time.Now(), connected
	return p, true
}

// await reports whether w is admitted in time. It releases l.mu meanwhile.
func (l *Limiter) await(ctx context.Context, w *waiter, deadline time.Time) (admitted bool) {
	l.mu.Unlock()
	select {
	case _, admitted = <-w.admitted:
	case <-ctx.Done():
	case <-time.After(time.Until(deadline)):
	}
	l.mu.Lock()
	return admitted || len(w.admitted) > 0
}

// Release ends an attempt. finished says that its job or delivery needs no further one.
func (l *Limiter) Release(p Permit, finished bool) {
	if l == nil {
		return
	}
	if p.connected != nil {
		p.connected()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.quick == nil || len(l.quick) == maxQuick {
		l.quick = make(map[string]bool)
	}
	if time.Since(p.start) >= quickTime {
		delete(l.quick, p.target)
	} else if finished && !l.quick[p.target] {
		l.quick[strings.Clone(p.target)] = true
	}
	if l.attempts--; p.preferred {
		l.passed--
	}
	l.admitWaiters()
}

// admitWaiters admits those that fit, and starts to poll if descriptors are scarce. The caller must hold l.mu.
func (l *Limiter) admitWaiters() {
	if l.waiters.Len()+l.preferred.Len() == 0 {
		return
	}
	for l.waiters.Len() > 0 && (l.free() > l.quickRoom() || l.fewAttempts()) {
		l.admit(&l.waiters, l.waiters.Front())
	}
	for l.preferred.Len() > 0 && (l.free() >= dialCost || l.fewAttempts()) {
		if l.waiters.Len() > 0 && l.passed >= l.quickRoom() { // busy quick targets must not starve the others
			break
		}
		l.passed++
		l.admit(&l.preferred, l.preferred.Front())
	}
	if waits := l.waiters.Len()+l.preferred.Len() > 0; !l.polling && (waits || l.free() <= l.quickRoom()) {
		l.polling = true
		time.AfterFunc(pollInterval, l.poll)
	}
}

func (l *Limiter) admit(queue *list.List, entry *list.Element) {
	l.attempts++
	l.dialing++
	queue.Remove(entry).(*waiter).admitted <- struct{}{}
}

// poll finds the descriptors that no attempt frees: those of clients and of idle connections. It also admits the latest arrival.
func (l *Limiter) poll() {
	if l.Budget-l.Conns() <= 2*l.quickRoom() { // otherwise, only a burst of dials has used the budget
		l.CloseIdle()
		if _, ok := l.fullLog.Allow(time.Minute); ok {
			l.Logger.Warn("jobs and webhooks are short of file descriptors; raise the limit on open files (ulimit -n)")
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.waiters.Back(); last != nil && time.Since(last.Value.(*waiter).since) < recentTime && l.free() > l.quickRoom()/2 {
		l.admit(&l.waiters, last)
	}
	l.polling = false
	l.admitWaiters()
}
