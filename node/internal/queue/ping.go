package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// startPings sends the pings of the target's adaptive limit for as long as one is due. A pool does the same for its members. The caller
// holds the target's lock.
func (t *target) startPings(r *run) {
	limit := t.pace.Budget().PlainLimit()
	if limit == nil || t.q.cfg.Pools == nil {
		return
	}
	first, due := limit.NextPing(time.Now())
	if !due {
		return
	}
	t.q.working.Go(func() {
		t.q.cfg.Pools.Ping(r.reads, t.name, first, func(use func(*congestion.Plain, time.Time)) {
			t.mu.Lock()
			defer t.mu.Unlock()
			now := time.Now()
			use(limit, now)
			t.schedule(now)
		})
	})
}

// PlainBasis returns the pace.Budget.PlainBasis of a target.
func (q *Queue) PlainBasis(name string) congestion.Basis {
	t := q.find(name)
	if t == nil {
		return congestion.Untried
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Budget().PlainBasis(time.Now())
}
