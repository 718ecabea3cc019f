package handoff

import (
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Lines holds the node's queues for jobs and for webhook deliveries.
type Lines struct {
	Calls      *queue.Queue
	Deliveries *queue.Queue
	// Delayed counts the delayed jobs, which are in neither queue. If it is nil, they count as retries.
	Delayed *atomic.Int64
	// Wake notifies the scheduler of a new due time.
	Wake func(at time.Time)
	// Joined is called for each job that a handoff has stored or returned to its queue. It may be nil and must not block.
	Joined func(j *job.Job)
	// Left is called for jobs that were deleted because another node has them. It may be nil and must not block.
	Left func(work []store.Handed)
	// Prepare may complete a peer's unfinished job before it is stored. It may be nil.
	Prepare func(j *job.Job)
}

// Release removes a job that a peer has taken over from the backlog. The queues must be stopped, or the job withdrawn. A job that
// still holds a permit is left to its runner, which finds that the job has moved.
func (l *Lines) Release(h store.Handed) {
	q, e := l.queueFor(h), h.Place()
	if l.Delayed != nil && h.State.Delayed() {
		l.Delayed.Add(-1)
		return
	}
	if l.withdraw(h) {
		q.Gone(e.Lane, e.ID)
	}
}

// withdraw keeps a queue from starting a job. It returns false if the job holds a permit.
func (l *Lines) withdraw(h store.Handed) bool {
	return h.DueAt() != 0 || l.queueFor(h).Withdraw(h.Place())
}

// reservation is a job that its queue has counted before the store write. The job is pushed to the queue only after that write.
type reservation struct {
	queues *Lines
	work   store.Handed
	place  *queue.Place // nil for a job that is scheduled for a retry
}

func (l *Lines) queueFor(h store.Handed) *queue.Queue {
	if h.Line() == job.Deliveries {
		return l.Deliveries
	}
	return l.Calls
}

// reserve counts a job in its queue before the job is stored.
func (l *Lines) reserve(h store.Handed) reservation {
	c := reservation{queues: l, work: h}
	switch lane := h.Place().Lane; {
	case h.DueAt() == 0:
		c.place = l.queueFor(h).Reserve(lane, h.Job.ID)
	case c.delayed():
		l.Delayed.Add(1)
	default:
		l.queueFor(h).RestoreWaiting(lane, h.Job.ID)
	}
	return c
}

func (c reservation) delayed() bool { return c.queues.Delayed != nil && c.work.State.Delayed() }

// commit is called once the job is stored. It pushes the job to its tenant queue at order, or wakes the scheduler for its retry.
func (c reservation) commit(order job.Order) {
	if c.place != nil {
		e := c.work.Place()
		e.Order = order
		c.place.Push(e, nil)
	} else {
		c.queues.Wake(time.UnixMilli(c.work.DueAt()))
	}
	if c.work.Line() == job.Calls {
		c.queues.Wake(time.UnixMilli(c.work.Job.Deadline))
	}
	if c.queues.Joined != nil {
		c.queues.Joined(c.work.Job)
	}
}

// cancel releases the reservation of a job that was not stored.
func (c reservation) cancel() {
	switch {
	case c.place != nil:
		c.place.Cancel()
	case c.delayed():
		c.queues.Delayed.Add(-1)
	default:
		c.queues.queueFor(c.work).Gone(c.work.Place().Lane, c.work.Job.ID)
	}
}
