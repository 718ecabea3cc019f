package handoff

import (
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// tenantQueue identifies a tenant queue of jobs or of webhooks.
type tenantQueue struct {
	queue *queue.Queue
	lane  job.Lane
}

// tenantQueueOf returns zero for work that waits in the retry schedule.
func (l *Lines) tenantQueueOf(h store.Handed) tenantQueue {
	if h.DueAt() == 0 {
		return tenantQueue{l.queueFor(h), h.Place().Lane}
	}
	return tenantQueue{}
}

// leavingQueues holds the tenant queues that start no job, because a Move has begun to send them.
type leavingQueues map[tenantQueue]bool

func (l leavingQueues) add(q tenantQueue) {
	if q.queue != nil && !l[q] {
		l[q] = true
		q.queue.SetLeaving(q.lane, true)
	}
}

// release lets the queues go on, except the one that continues in the next batch.
func (l leavingQueues) release(except tenantQueue) {
	for q := range l {
		if q != except {
			delete(l, q)
			q.queue.SetLeaving(q.lane, false)
		}
	}
}
