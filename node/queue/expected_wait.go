package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// ExpectedWait estimates the time until a waiting job starts. ahead is the number of unfinished jobs before the job in its tenant
// queue, including those in flight. Unlike Standing, ExpectedWait reads nothing from the store and has no largest position.
// It returns 0 for a job that has a permit, because the wait that this permit causes is for the next job.
func (q *Queue) ExpectedWait(lane job.Lane, id job.ID, ahead int) time.Duration {
	return q.waitOf(lane, id, func(t *target, l *tenantQueue) time.Duration {
		others := t.backlog - int(l.backlog) - (t.pace.Budget().InFlight() - l.flow.InFlight())
		return t.pace.PricedETA(&l.flow, l.likelyPrice(id), ahead-l.flow.InFlight(), others, time.Now()).For
	})
}

// LeastWait returns a lower bound of ExpectedWait. Here ahead does not include the jobs in flight.
func (q *Queue) LeastWait(lane job.Lane, id job.ID, ahead int) time.Duration {
	return q.waitOf(lane, id, func(t *target, l *tenantQueue) time.Duration {
		return t.pace.LeastWait(&l.flow, l.likelyPrice(id), ahead, time.Now())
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
	l := t.tenantQueues[lane.Tenant]
	if p := t.present[id]; l == nil || p != nil && p.state == running {
		return 0
	}
	return estimate(t, l)
}
