package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Withdraw removes the waiting job with entry e from its tenant queue, so that the job never starts. It reports whether the job
// is now withdrawn, by this call or an earlier one. It returns false if the job is reserved, running or no longer queued as e.
// For a job that is only on disk, Withdraw trusts the caller that the job is unfinished. The caller must finish the job and
// then call Gone.
func (q *Queue) Withdraw(e job.Entry) bool {
	t := q.find(e.Lane.Target)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.findQueue(e.Lane.Tenant)
	if l == nil {
		return false
	}
	p := t.present[e.ID]
	onlyOnDisk := l.more && e.Order > l.high
	switch {
	case p == nil && onlyOnDisk:
		l.onDisk.remove(e.Order)
		t.track(&Place{tenantQueue: l, id: e.ID, order: e.Order, state: withdrawn})
		return true
	case p == nil || p.order != e.Order:
		return false
	case p.state == ordering:
		t.leaveTree(p)
		p.takeSnapshot()
		p.state = withdrawn
		if len(l.window) > 0 {
			t.schedule(time.Now())
		}
		return true
	case p.state == suspended:
		t.leaveOutage(p)
		p.takeSnapshot()
		p.state = withdrawn
		t.maybeRefill(l)
		return true
	case p.state == waiting:
		first := l.next() == p
		l.remove(p)
		t.letPass(p)
		p.takeSnapshot()
		p.state = withdrawn
		t.maybeRefill(l)
		if first && t.metered.Load() {
			t.firstJobLeft(l)
			t.schedule(time.Now())
		}
		return true
	default:
		return p.state == withdrawn
	}
}

// Gone removes a finished job from the backlog. The job must have been withdrawn or scheduled for a retry.
func (q *Queue) Gone(lane job.Lane, id job.ID) {
	t := q.find(lane.Target)
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.findQueue(lane.Tenant)
	if l == nil || l.backlog == 0 {
		return
	}
	if p := t.present[id]; p != nil && p.state == withdrawn {
		t.untrack(p)
		l.markRemoved(id)
		q.counts.removed()
	}
	t.addBacklog(l, -1)
	t.prune(l)
}
