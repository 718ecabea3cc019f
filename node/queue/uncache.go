package queue

import "github.com/aquifer-fleet/aquifer/node/job"

// Uncache discards a job's cached snapshot, so that its Runner reads the store. It returns false if the job is reserved or running,
// because the snapshot is then outside the queue.
func (q *Queue) Uncache(lane job.Lane, id job.ID) bool {
	t := q.lock(lane.Target)
	defer t.mu.Unlock()
	p := t.present[id]
	if p == nil {
		return true
	}
	p.takeSnapshot()
	return p.state != reserved && p.state != running
}
