package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Delivery returns the rules that are now in effect at the permit's target.
func (t *Turn) Delivery() delivery.Rules { return *t.place.tenantQueue.target.delivery.Load() }

// Loaded must be called when the Runner has read the job. A tenant's queue mixes jobs and calls, and only now can a call be
// exempted from max_concurrent_per_tenant.
func (t *Turn) Loaded(j *job.Job) {
	if t.Delivery().MaxConcurrentPerTenant == 0 || t.place.direct || delivery.Covers(j) {
		return
	}
	l := t.place.tenantQueue
	l.target.mu.Lock()
	defer l.target.mu.Unlock()
	now := time.Now()
	t.exempt = true
	l.countExempt(+1, now)
	l.target.schedule(now)
}

// countExempt changes the number of the flow's attempts in flight that max_concurrent_per_tenant does not count.
func (l *tenantQueue) countExempt(n int32, now time.Time) {
	first := l.flow().Lane
	first.exempt += n
	first.limitFlow(now)
}

// limitFlow applies max_concurrent_per_tenant to the flow of which l is the first queue. Other branches than the main one hold only
// calls and batch lines.
func (l *tenantQueue) limitFlow(now time.Time) {
	limit := l.target.delivery.Load().MaxConcurrentPerTenant
	if l.shared() || l.tenant.Name().Branch != 0 {
		return
	}
	if limit > 0 {
		limit += int(l.exempt)
	}
	l.target.pace.LimitFlow(&l.ownFlow, limit, now)
}

// reloadDelivery reads the target's rules.
func (t *target) reloadDelivery(now time.Time) {
	t.delivery.Store(new(t.q.cfg.Delivery.For(t.host)))
	for l := range t.branches {
		l.limitFlow(now)
	}
}
