package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Direct reserves a direct attempt, which bypasses the queue, for a job that is about to be stored. It returns the reservation
// and the current load. The reservation is nil if the target has queued jobs, has an open breaker, is paused, or has reached a
// limit that it asked for. The configured limits do not block a direct attempt, but the attempt counts against them and so
// delays queued jobs.
//
// The caller must end the reservation with Start, with Push if Start returns false, or with Cancel.
func (q *Queue) Direct(l job.Lane, id job.ID) (*Place, Load) {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	now := time.Now()
	if !t.allowsDirect(now) {
		return nil, Load{}
	}
	if ln := t.findBranch(l.Tenant); ln != nil && !ln.flow().TakeDirect(ln.flowBacklog(), now) {
		return nil, Load{}
	}
	t.pace.Budget().Take(now)
	ln := t.queueFor(l.Tenant)
	t.addBacklog(ln, +1)
	p := t.reserve(ln, id)
	p.direct = true
	t.direct++
	q.counts.started()
	return p, t.load(ln)
}

// allowsDirect reports whether a new direct attempt may bypass the queue now. Other direct attempts do not count as queued
// jobs.
func (t *target) allowsDirect(now time.Time) bool {
	wait, ok := t.pace.Budget().DirectWait(now)
	budgetAllows := ok && wait == 0
	nothingQueued := t.backlog == t.direct
	return budgetAllows && nothingQueued && t.directEnabled(now, false)
}

// directEnabled reports whether the queue is running, the target is not paused and its breaker is closed. A
// reroutable attempt that was reserved just before the breaker opened still starts, or its job would be queued here.
func (t *target) directEnabled(now time.Time, reroutable bool) bool {
	kind, _ := t.pace.Budget().Breaker().Open(now)
	passes := kind == pace.BreakerClosed || (kind == pace.BreakerReroute && reroutable)
	active := t.q.run.Load() != nil && !t.paused
	return passes && active
}

// cancelDirect frees the slot of a direct attempt that will not start.
func (t *target) cancelDirect(p *Place) {
	p.direct = false
	t.direct--
	t.q.counts.inFlight.Add(-1)
	t.pace.Budget().Done(pace.Signal{}, time.Now())
}

// IsDirect reports whether an open reservation came from Direct.
func (p *Place) IsDirect() bool { return p.direct }
