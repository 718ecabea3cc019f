package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Redriven discards a job's cached snapshot, so that its Runner reads the store, and gives a target that is down a trial. It returns
// false if the job is reserved or running, because the snapshot is then outside the queue.
func (q *Queue) Redriven(lane job.Lane, id job.ID) bool {
	t := q.lock(lane.Target)
	defer t.mu.Unlock()
	defer t.tryNow(time.Now())
	p := t.present[id]
	if p == nil {
		return true
	}
	p.takeSnapshot()
	return p.state != reserved && p.state != running
}
