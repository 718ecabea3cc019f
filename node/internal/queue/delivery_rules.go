package queue

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Delivery returns the rules that are now in effect at the permit's target.
func (t *Turn) Delivery() delivery.Rules { return *t.place.tenantQueue.target.delivery.Load() }

// max_concurrent_per_tenant limits a tenant's flow, whose queues may also hold calls. The limit is raised for each call that runs. It is
// lifted while a call waits in memory, and promoteExempt then keeps the jobs from using that.

// exempts reports whether the target has a limit for tenants that does not apply to j.
func (t *target) exempts(j *job.Job) bool {
	return t.delivery.Load().MaxConcurrentPerTenant > 0 && !delivery.Covers(j)
}

// ExemptIfCall keeps a running call from counting against its tenant's limit. The Runner must call it, because the queue has only
// the ID of a job that comes from the disk.
func (t *Turn) ExemptIfCall(j *job.Job) {
	l := t.place.tenantQueue
	if t.place.direct || !l.target.exempts(j) {
		return
	}
	l.target.mu.Lock()
	defer l.target.mu.Unlock()
	t.exempt = true
	l.countExempt(+1, 0)
	l.target.schedule(time.Now())
}

// countExempt adds to the numbers of exempt calls in l's flow.
func (l *tenantQueue) countExempt(running, waiting int32) {
	first := l.flow().Lane
	first.exemptRunning += running
	first.exemptWaiting += waiting
	first.limitFlow(time.Now())
}

// flowLimit returns the limit of the flow whose first queue is l, or 0. Other branches than the main one hold only calls and batch lines.
func (l *tenantQueue) flowLimit() int {
	limit := l.target.delivery.Load().MaxConcurrentPerTenant
	if limit == 0 || l.shared() || l.tenant.Name().Branch != 0 {
		return 0
	}
	return limit + int(l.exemptRunning)
}

func (l *tenantQueue) limitFlow(now time.Time) {
	limit := l.flowLimit()
	if l.exemptWaiting > 0 {
		limit = 0
	}
	l.target.pace.LimitFlow(&l.ownFlow, limit, now)
}

// promoteExempt returns the queue whose exempt call starts next, if the flow whose first queue is l has no room for a job.
func (l *tenantQueue) promoteExempt() *tenantQueue {
	if l.exemptWaiting == 0 || l.flowLimit() == 0 || l.ownFlow.InFlight() < l.flowLimit() {
		return nil
	}
	for s := range l.branch {
		if at := slices.IndexFunc(s.window, func(p *Place) bool { return p.exempt }); at >= 0 && !s.stopped() {
			s.promoted = s.window[at]
			return s
		}
	}
	return nil
}

// reloadDelivery reads the target's rules.
func (t *target) reloadDelivery(now time.Time) {
	t.delivery.Store(new(t.q.cfg.Delivery.For(t.host)))
	for l := range t.branches {
		l.limitFlow(now)
	}
}
