package routes

import (
	"sync"
	"time"
)

// maxStopWait caps the Retry-After of a shutdown. OpenAI's SDKs ignore a longer one or give up.
const maxStopWait = time.Minute

// Requests tracks the requests to routes, including those that are forwarded, so that a shutdown can wait for them. The zero
// value is ready for use. It is safe for concurrent use.
type Requests struct {
	mu      sync.RWMutex // guards the fields below, and keeps active from growing once closed is set
	closed  bool
	restart time.Time
	active  sync.WaitGroup
}

// Enter counts a request, unless Close has been called. If it returns true, the caller must call Leave.
func (q *Requests) Enter() bool {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if !q.closed {
		q.active.Add(1)
	}
	return !q.closed
}

// Leave ends a request that Enter has counted.
func (q *Requests) Leave() { q.active.Done() }

// Close rejects new requests, and waits for those in progress.
func (q *Requests) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.active.Wait()
}

// SetRestart sets the time by which the node is expected to serve again.
func (q *Requests) SetRestart(t time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.restart = t
}

// RetryAfter returns how long a rejected client should wait for the restart, or 0 if no restart is expected.
func (q *Requests) RetryAfter() time.Duration {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return min(max(time.Until(q.restart), 0), maxStopWait)
}
