package queue

import (
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ErrHostBusy means that only the limits of its host keep a job from a direct attempt. See AwaitHost.
var ErrHostBusy = errors.New("queue: the host is at its limit")

// Direct reserves a direct attempt, which bypasses the queue, for a job that is about to be stored. It returns the reservation
// and the current load. The reservation is nil if the target has an open breaker, is paused, or has reached a limit
// that it asked for.
//
// If the host has limits of its own, the attempt needs a ticket. Direct takes over the given one, which may be nil, or
// else takes a new one, or returns ErrHostBusy. At any other host, the configured limits do not block the attempt, but
// queued jobs do, and the attempt counts against those limits.
//
// The caller must end the reservation with Start, with Push if Start returns false, or with Cancel.
func (q *Queue) Direct(l job.Lane, id job.ID, awaited *hostlimit.Ticket) (*Place, Load, error) {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	now, ln := time.Now(), t.findBranch(l.Tenant)
	if !t.allowsDirect(ln, now) {
		return nil, Load{}, nil
	}
	ticket := awaited.Move()
	if limiter := t.sender.Limiter(); limiter != nil && ticket == nil {
		ticket = limiter.TakeDirect(now)
		if ticket == nil {
			return nil, Load{}, ErrHostBusy
		}
	}
	if ln != nil && !ln.flow().TakeDirect(ln.flowBacklog(), now) {
		ticket.Cancel(now)
		return nil, Load{}, nil
	}
	t.pace.Budget().TakeDirect(now)
	ln = t.queueFor(l.Tenant)
	t.addBacklog(ln, +1)
	p := t.reserve(ln, id)
	p.direct, p.ticket = true, ticket
	t.direct++
	q.counts.started()
	return p, t.load(ln), nil
}

// allowsDirect reports whether a new direct attempt may bypass the queue now. l is the tenant's queue, or nil.
func (t *target) allowsDirect(l *tenantQueue, now time.Time) bool {
	wait, ok := t.pace.Budget().DirectWait(now)
	switch {
	case !ok || wait > 0 || !t.directEnabled(now, false):
		return false
	case t.backlog == t.direct: // other direct attempts do not count as queued jobs
		return true
	case t.sender.Limiter() == nil: // nothing would keep direct attempts from starving the queued jobs
		return false
	case t.outage.active.Load(): // the jobs wait because the target is down
		return false
	}
	return l == nil || !l.flow().Slowed(now) // or the attempt would pass the tenant's Retry-After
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
	p.ticket.Cancel(time.Now())
	t.direct--
	t.q.counts.inFlight.Add(-1)
	t.pace.Budget().CancelDirect(time.Now())
}

// IsDirect reports whether an open reservation came from Direct.
func (p *Place) IsDirect() bool { return p.direct }
