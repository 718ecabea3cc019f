// Package connlimit keeps a server's clients within a budget of file descriptors.
//
// Half of the budget is for their connections, and half for the backend connections that their requests need. As the connections fill
// their half, the node gives up one thing after another:
//
//	 3/4   It closes idle connections, and keeps no new ones alive.
//	 7/8   New connections to a route's port wait in the kernel's queue.
//	15/16  With this many long requests, a further one is rejected.
//	 all   New connections to the API wait too.
//
// The last sixteenth therefore serves only short requests, such as health checks, submissions and the messages of peers. Requests are
// counted apart from connections, because one HTTP/2 connection carries many.
//
// At routes' own ports, WebSockets and standing event streams may take most of the connections. Memory limits them too: each counts
// as 100 KB, and together they may take half of the memory limit.
package connlimit

import (
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

const (
	minConns    = 16
	logInterval = time.Minute
)

// Limiter counts the connections and requests of one http.Server. It is safe for concurrent use, and nil limits nothing.
type Limiter struct {
	keepAliveConns, portConns, maxRequests, maxConns int64

	logger   *slog.Logger
	fullLog  ratelog.Limiter
	requests atomic.Int64
	conns    atomic.Int64 // changes only under mu

	mu    sync.Mutex    // guards the fields below
	idle  conn          // the head of a ring of the connections without a request, longest idle first
	freed chan struct{} // closed with the next connection; nil unless a listener waits
}

// New returns a Limiter whose clients may use the given number of descriptors.
func New(descriptors int64, logger *slog.Logger) *Limiter {
	n := max(descriptors/2, minConns)
	l := &Limiter{keepAliveConns: n * 3 / 4, portConns: n * 7 / 8, maxRequests: n * 15 / 16, maxConns: n, logger: logger}
	l.idle.prev, l.idle.next = &l.idle, &l.idle
	return l
}

// MaxSockets returns how many connections may stay open for good, and still leave room for other visitors. l must not be nil.
func (l *Limiter) MaxSockets() int64 { return l.keepAliveConns }

// Conns returns the number of open connections. l must not be nil.
func (l *Limiter) Conns() int { return int(l.conns.Load()) }

// acquire counts a new connection as soon as there are fewer than limit. It fails if closed is closed first.
func (l *Limiter) acquire(limit int64, closed <-chan struct{}) error {
	for {
		for c := l.takeSurplus(); c != nil; c = l.takeSurplus() {
			_ = c.Close()
		}
		freed, ok := l.tryAcquire(limit)
		if ok {
			return nil
		}
		l.logFull()
		select {
		case <-freed:
		case <-time.After(readGrace):
		case <-closed:
			return net.ErrClosed
		}
	}
}

func (l *Limiter) tryAcquire(limit int64) (freed <-chan struct{}, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns.Load() < limit {
		l.conns.Add(1)
		return nil, true
	}
	if l.freed == nil {
		l.freed = make(chan struct{})
	}
	return l.freed, false
}

func (l *Limiter) release(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.closed {
		return
	}
	c.closed = true
	c.unlink()
	l.conns.Add(-1)
	if l.freed != nil {
		close(l.freed)
		l.freed = nil
	}
}

// takeSurplus returns an idle connection that the caller must close, or nil.
func (l *Limiter) takeSurplus() *conn {
	if l.conns.Load() < l.keepAliveConns {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	const maxChecks = 16 // each may cost two system calls
	c := l.idle.next
	for i := 0; i < maxChecks && c != &l.idle; i++ {
		if c.expired() {
			c.unlink()
			return c
		}
		c = c.next
	}
	return nil
}

// setIdle records whether a connection waits for a request.
func (l *Limiter) setIdle(c *conn, idle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.unlink()
	if idle && !c.closed {
		c.idleSince = time.Now()
		c.prev, c.next = l.idle.prev, &l.idle
		c.prev.next, c.next.prev = c, c
	}
}

func (l *Limiter) logFull() {
	if _, ok := l.fullLog.Allow(logInterval); ok {
		l.logger.Warn("clients have used up their file descriptors; raise the limit on open files (ulimit -n)",
			"connections", l.conns.Load(), "requests", l.requests.Load())
	}
}
