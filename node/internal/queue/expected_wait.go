package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// ExpectedWait estimates the time until a waiting job starts. ahead is the Load.LaneBacklog that the job found, which
// includes the jobs in flight. Unlike Standing, ExpectedWait reads nothing from the store and has no largest position.
// It returns 0 for a job that has a permit, because the wait that this permit causes is for the next job.
// While an adaptive limit is still rising, it returns only the least wait.
func (q *Queue) ExpectedWait(lane job.Lane, id job.ID, ahead int) time.Duration {
	return q.waitOf(lane, id, func(t *target, l *tenantQueue) time.Duration {
		f := l.flow()
		n, own := ahead-f.InFlight()-int(l.held), int(l.backlog)-f.InFlight()
		if l.flowBacklog() > int(l.backlog) { // ahead and the flow count the other priorities too
			own = l.queued()
			n = max(min(n, own-1), 0)
		}
		n = l.aheadInOrder(id, n, time.Now())
		first, considered := l.otherPriorities(max(n, 0))
		if t.pace.Budget().Rising() {
			return t.pace.LeastWait(f, l.likelyPrice(id), n+first, time.Now())
		}
		others := t.backlog - own - considered - t.pace.Budget().InFlight()
		return t.pace.PricedETA(f, l.likelyPrice(id), n+first, others, time.Now()).For
	})
}

// LeastWait returns a lower bound of ExpectedWait. Here ahead includes neither the jobs in flight nor other priorities.
func (q *Queue) LeastWait(lane job.Lane, id job.ID, ahead int) time.Duration {
	return q.waitOf(lane, id, func(t *target, l *tenantQueue) time.Duration {
		ahead := max(ahead-int(l.held), 0) // the job may pass them
		ahead = l.aheadInOrder(id, ahead, time.Now())
		first, _ := l.otherPriorities(ahead)
		return t.pace.LeastWait(l.flow(), l.likelyPrice(id), ahead+first, time.Now())
	})
}

// waitOf calls estimate under the target's lock, unless the job does not wait.
func (q *Queue) waitOf(lane job.Lane, id job.ID, estimate func(*target, *tenantQueue) time.Duration) time.Duration {
	t := q.find(lane.Target)
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.findQueue(lane.Tenant)
	p := t.present[id]
	started := p != nil && p.state == running
	if l == nil || started {
		return 0
	}
	return estimate(t, l)
}
