package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// SetSuspended keeps a job from starting, or allows it to start again. A suspended job uses no permit, and the jobs behind it pass
// it. It stays in the backlog and keeps its order, so it later returns to its position. An attempt in flight continues.
//
// The caller must end each suspension, even if the job has finished.
func (q *Queue) SetSuspended(lane job.Lane, id job.ID, suspend bool) {
	t := q.lock(lane.Target)
	defer t.mu.Unlock()
	p := t.present[id]
	if suspend {
		t.suspend(id, p)
	} else {
		delete(t.suspended, id)
		if p != nil && p.state == suspended {
			p.retry = true
			t.enqueue(p)
		}
	}
	t.schedule(time.Now())
}

// suspend marks a job, and takes it out of its window. p is nil if the job is not in memory.
func (t *target) suspend(id job.ID, p *Place) {
	if t.suspended == nil {
		t.suspended = make(map[job.ID]bool)
	}
	t.suspended[id] = true
	if p != nil {
		t.takeOut(p)
	}
}

// takeOut suspends a job if it waits in its window or in the tree of plain calls.
func (t *target) takeOut(p *Place) {
	switch p.state {
	case waiting:
		t.setAside(p)
	case ordering:
		t.leaveTree(p)
		p.state = suspended
	}
}

// setAside takes a waiting job out of its window.
func (t *target) setAside(p *Place) {
	l := p.tenantQueue
	first := l.next() == p
	l.remove(p)
	t.letPass(p)
	p.state = suspended
	t.maybeRefill(l)
	if first && t.metered.Load() {
		t.firstJobLeft(l)
	}
}

// SetLeaving keeps the jobs of a tenant queue from starting while they move to another node, or allows them to start again.
// Otherwise the rest of the queue would overtake the jobs that have left. A shared queue goes on, because most of its jobs may stay.
func (q *Queue) SetLeaving(lane job.Lane, leaving bool) {
	t := q.lock(lane.Target)
	defer t.mu.Unlock()
	l := t.findQueue(lane.Tenant)
	if l == nil || l.shared() {
		return
	}
	if l.leaving = leaving; !leaving && l.firstInBranch() != nil {
		t.ready(l)
		t.schedule(time.Now())
	}
}

// stopped reports whether the queue's jobs wait for another node or for the next process. A shutdown cannot work off a batch, and
// would abort the last lines that it has started.
func (l *tenantQueue) stopped() bool {
	q := l.target.q
	if l.leaving || q.keepsBacklog() && !l.tenant.InMemory() || !l.holdsCalls && l.target.isOutOfTime() {
		return true
	}
	return l.tenant.Name().HoldsBatchLines() && q.cfg.Draining != nil && q.cfg.Draining()
}

func (q *Queue) keepsBacklog() bool { return q.cfg.KeepsBacklog && q.cfg.Draining() }
