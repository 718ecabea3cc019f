package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Reader returns where the attempt of a plain call records its waits for the client. It returns nil for any other job.
func (t *Turn) Reader() *congestion.Reader {
	if c := t.place.plain; c != nil {
		return &c.atLimit.Reader
	}
	return nil
}

// Exempt reports whether the adaptive limit does not count a running call, and no other concurrency limit of its target is reached. No call
// is exempt while the target serves nothing, because paused readers may hold all its workers.
func (q *Queue) Exempt(lane job.Lane, id job.ID) bool {
	const starvedAfter = 2 * time.Second
	t := q.find(lane.Target)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.present[id]
	return p != nil && p.plain != nil && p.plain.atLimit.Exempt() && t.pace.Budget().FreeSlots() > 0 && time.Since(t.plain.servedAt) < starvedAfter
}
