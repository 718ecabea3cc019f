package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/placement"
)

// startPings sends the pings of the target's adaptive limit for as long as one is due. A pool does the same for its members. The caller
// holds the target's lock.
func (t *target) startPings(r *run) {
	limit := t.pace.Budget().PlainLimit()
	pools, ok := t.q.cfg.Pools.(placement.Pingers)
	if limit == nil || !ok {
		return
	}
	first, due := limit.NextPing(time.Now())
	if !due {
		return
	}
	t.q.working.Go(func() {
		ping := pools.Pinger(t.name)
		for next, due := first, true; due && r.reads.Err() == nil; {
			result := ping(r.reads, next)
			t.mu.Lock()
			now := time.Now()
			limit.Pinged(result, now)
			next, due = limit.NextPing(now)
			t.pace.Configure(t.settings) // wakes the flows that have left the last slot free
			t.schedule(now)
			t.mu.Unlock()
		}
	})
}

// PlainBasis returns the pace.Budget.PlainBasis of a target.
func (q *Queue) PlainBasis(name string) adaptive.Basis {
	t := q.find(name)
	if t == nil {
		return adaptive.Untried
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Budget().PlainBasis(time.Now())
}
