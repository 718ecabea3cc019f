// Package gate limits the concurrent calls to a transcript store. A burst then waits here, where waiting has no timeout, and not in
// the store ahead of other calls.
package gate

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// tolerance is how much longer than the fastest call a call may take before the limit falls.
	tolerance = 200 * time.Millisecond
	// The limit may rise by stepCalls, or by its minimum if that is more, for each started stepTime of the fastest call.
	stepCalls, stepTime, maxSteps = 16, 10 * time.Millisecond, 16
)

// Gate runs calls in order of arrival. Its limit rises while calls wait and stay quick, so that a distant store gets more at once.
// It is safe for concurrent use.
type Gate struct {
	minimum int
	timeout time.Duration

	mu             sync.Mutex // guards the fields below
	limit, running int
	waiters        list.List     // of channels, each closed when its call may run
	fastest        time.Duration // since the gate was last idle
	succeededAt    time.Time
}

// New returns a gate whose limit is at least minimum, and whose calls have a timeout.
func New(minimum int, timeout time.Duration) *Gate {
	return &Gate{minimum: minimum, timeout: timeout}
}

// Do waits for a permit, runs call with the timeout and returns its error. The wait fails only if ctx ends, or if no other call
// succeeds for the length of the timeout.
func (g *Gate) Do(ctx context.Context, call func(context.Context) error) error {
	return g.DoWithin(ctx, g.timeout, call)
}

// DoWithin is Do with another timeout.
func (g *Gate) DoWithin(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	if err := g.enter(ctx, timeout); err != nil {
		return err
	}
	start := time.Now()
	ctx, cancel := context.WithDeadline(ctx, start.Add(timeout))
	defer cancel()
	err := call(ctx)
	g.leave(start, err == nil)
	return err
}

// SinceSuccess returns the time since a call last succeeded.
func (g *Gate) SinceSuccess() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.succeededAt)
}

func (g *Gate) enter(ctx context.Context, timeout time.Duration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running == 0 { // the next burst may have larger replies
		g.limit, g.fastest = g.minimum, g.timeout
	}
	if g.running < g.limit {
		g.running++
		return nil
	}
	permit := make(chan struct{})
	waiter := g.waiters.PushBack(permit)
	defer g.waiters.Remove(waiter)
	for left := timeout; left > 0; left = timeout - time.Since(g.succeededAt) {
		g.mu.Unlock()
		select {
		case <-permit:
		case <-ctx.Done():
		case <-time.After(left):
		}
		g.mu.Lock()
		if chans.Poll(permit) {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return fmt.Errorf("no call to the store has succeeded for %v: %w", timeout, context.DeadlineExceeded)
}

func (g *Gate) leave(start time.Time, succeeded bool) {
	now := time.Now()
	took := now.Sub(start)
	g.mu.Lock()
	defer g.mu.Unlock()
	if succeeded {
		g.succeededAt, g.fastest = now, min(g.fastest, took)
	}
	if took > min(g.fastest, 2*tolerance)+tolerance {
		g.limit = max(g.limit-1, g.minimum)
	} else if g.waiters.Len() > 0 {
		g.limit = min(g.limit+1, max(g.minimum, stepCalls)*min(1+int(g.fastest/stepTime), maxSteps))
	}
	for g.running--; g.running < g.limit && g.waiters.Len() > 0; g.running++ {
		close(g.waiters.Remove(g.waiters.Front()).(chan struct{}))
	}
}
