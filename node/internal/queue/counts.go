package queue

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// counts holds the running totals of a queue, so that reading them needs no scan. Each changes under the lock of the affected
// target. A reader may see one counter updated before another.
type counts struct {
	backlog      atomic.Int64 // unfinished jobs
	waiting      atomic.Int64 // reserved, in a window, withdrawn, or only on disk
	inFlight     atomic.Int64 // slots taken
	released     atomic.Int64 // attempts that have returned their slot
	targets      atomic.Int64 // with backlog
	tenantQueues atomic.Int64 // with backlog
	// active counts waiting jobs plus running permits. It is a single counter so that a job that moves from waiting to running
	// is never missed.
	active atomic.Int64

	waiters atomic.Int64 // goroutines in waitIdle
	mu      sync.Mutex   // guards idled
	idled   chan struct{}

	metrics *metrics
}

// enqueued counts a job that starts waiting.
func (c *counts) enqueued() {
	c.waiting.Add(1)
	c.active.Add(1)
}

// started counts a waiting job that gets its permit.
func (c *counts) started() {
	c.waiting.Add(-1)
	c.inFlight.Add(1)
}

// removed counts a job that stops waiting without getting a permit.
func (c *counts) removed() {
	c.waiting.Add(-1)
	c.done()
}

// done counts a job that is no longer active, and wakes the callers of waitIdle if it was the last.
func (c *counts) done() {
	if c.active.Add(-1) > 0 || c.waiters.Load() == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idled != nil {
		close(c.idled)
		c.idled = nil
	}
}

// waitIdle blocks until no job is waiting or running, or until ctx ends.
func (c *counts) waitIdle(ctx context.Context) error {
	c.waiters.Add(1) // before reading active, so that done sees this waiter or this waiter sees zero
	defer c.waiters.Add(-1)
	for {
		c.mu.Lock()
		if c.idled == nil {
			c.idled = make(chan struct{})
		}
		idled := c.idled
		c.mu.Unlock()
		if c.active.Load() <= 0 {
			return nil
		}
		if !chans.Await(ctx, idled) {
			return ctx.Err()
		}
	}
}
