package operations

import (
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// cutoff is the time of an operation on each node's clock, in Unix ms. It is safe for concurrent use.
type cutoff struct {
	self  job.NodeTag
	byTag map[job.NodeTag]int64
	// median is the time for a node that was unknown to the operation's writer.
	median int64

	mu    sync.RWMutex
	gotAt map[job.NodeTag]int64 // when the nodes first got the operation, as far as that is known
}

func newCutoff(op Operation, self fleetstate.NodeName) *cutoff {
	c := &cutoff{self: job.TagOf(self.ID), byTag: make(map[job.NodeTag]int64), gotAt: make(map[job.NodeTag]int64)}
	var times []int64
	for _, t := range op.Clocks {
		times = append(times, t.At)
		tag := job.TagOf(t.Node.ID)
		if _, shared := c.byTag[tag]; !shared || t.Node == self { // two regions may use the same IDs
			c.byTag[tag] = t.At
		}
	}
	c.median = op.At
	if len(times) > 0 {
		slices.Sort(times)
		c.median = times[(len(times)-1)/2]
	}
	return c
}

// on returns the time on one node's clock.
func (c *cutoff) on(tag job.NodeTag) int64 {
	if at, known := c.byTag[tag]; known {
		return at
	}
	return c.median
}

// got records when a node got the operation.
func (c *cutoff) got(t nodeTime) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tag := job.TagOf(t.Node.ID)
	if earlier, known := c.gotAt[tag]; !known || t.At < earlier {
		c.gotAt[tag] = t.At
	}
}

func (c *cutoff) firstGot(tag job.NodeTag) (at int64, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	at, known = c.gotAt[tag]
	return at, known
}

// Local implements Cutoff.
func (c *cutoff) Local() int64 {
	if gotAt, known := c.firstGot(c.self); known {
		return min(c.on(c.self), gotAt)
	}
	return c.on(c.self)
}

// CoversJob implements Cutoff.
func (c *cutoff) CoversJob(id job.ID, createdAt int64) bool {
	tag := id.NodeTag()
	gotAt, known := c.firstGot(tag)
	switch {
	case createdAt >= c.on(tag):
		return false
	case !known || createdAt < gotAt:
		return true
	}
	// The node's clock was set back, or is slower than the writer knew. A job from before that is still in its future.
	return tag == c.self && createdAt > time.Now().UnixMilli()
}

// forChanges returns the time with which the changes of a job compare. Those of a job that has moved may be on this
// node's clock.
func (c *cutoff) forChanges(j *job.Job) int64 {
	if j.Moves > 0 {
		return max(c.on(j.ID.NodeTag()), c.on(c.self))
	}
	return c.on(j.ID.NodeTag())
}

// firstLaterID returns an ID above that of every job before the time.
func (c *cutoff) firstLaterID() job.ID {
	latest := c.median
	for _, at := range c.byTag {
		latest = max(latest, at)
	}
	return job.FirstIDAt(time.UnixMilli(latest).Add(time.Second)) // an ID's counter may carry into its time
}
