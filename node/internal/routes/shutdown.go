package routes

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// Requests tracks the requests to routes, including those that are forwarded, so that a shutdown can wait for them. The zero
// value is ready for use. It is safe for concurrent use.
type Requests struct {
	active     atomic.Int64
	early      atomic.Int64 // the active requests that began before Drain
	retryAfter atomic.Int64 // a time.Duration

	mu      sync.RWMutex // guards the fields below, and orders Enter and Close
	closed  bool
	stopped <-chan struct{} // nil before Drain
}

// Ticket identifies a request from Enter to Leave.
type Ticket struct{ early bool }

// Enter counts a request. After Close it accepts only an exempt request. If it returns true, the caller must
// call Leave.
func (q *Requests) Enter(exempt bool) (Ticket, bool) {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if q.closed && !exempt {
		return Ticket{}, false
	}
	q.active.Add(1)
	t := Ticket{early: q.stopped == nil}
	if t.early {
		q.early.Add(1)
	}
	return t, true
}

// Leave ends a request that Enter has counted.
func (q *Requests) Leave(t Ticket) {
	q.active.Add(-1)
	if t.early {
		q.early.Add(-1)
	}
}

// Active returns the number of requests in progress.
func (q *Requests) Active() int { return int(q.active.Load()) }

// Early returns how many of them began before Drain.
func (q *Requests) Early() int { return int(q.early.Load()) }

// Drain marks the start of a shutdown. The caller closes stopped when the node is about to close its port.
func (q *Requests) Drain(stopped <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = stopped
}

// Close makes Enter fail for new calls.
func (q *Requests) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}

// Closed reports whether Close has been called.
func (q *Requests) Closed() bool {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.closed
}

// SetRetryAfter sets how long the routes will probably be unavailable after the node has stopped.
func (q *Requests) SetRetryAfter(d time.Duration) { q.retryAfter.Store(int64(d)) }

// RetryAfter returns the value of SetRetryAfter.
func (q *Requests) RetryAfter() time.Duration { return time.Duration(q.retryAfter.Load()) }

// AwaitStop waits until the node is about to close its port, or ctx ends. It returns at once before Drain. A request must leave first.
func (q *Requests) AwaitStop(ctx context.Context) {
	q.mu.RLock()
	stopped := q.stopped
	q.mu.RUnlock()
	if stopped == nil {
		return
	}
	chans.Await(ctx, stopped)
}

// StopWeb rejects the web requests that wait for an attempt, now and from now on.
func (s *Service) StopWeb() { s.stopWeb() }

// WatchWeb returns a function that reports whether the web requests since the previous call have ended. It ignores later requests, and
// open WebSockets and standing streams.
func (s *Service) WatchWeb() (ended func() bool) {
	count := s.newWeb.Swap(new(atomic.Int64))
	return func() bool { return count.Load() == 0 }
}

func (r *webRequest) uncount() {
	if r.countedIn != nil {
		r.countedIn.Add(-1)
		r.countedIn = nil
	}
}
