package queue

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// heldBacklogAge is how long a count of the held work is reused, because it visits every target.
const heldBacklogAge = time.Second

// heldBacklog is the work that waits for targets that are down.
type heldBacklog struct {
	at       time.Time
	byTenant map[job.Tenant]heldWork
	bytes    int64
}

type heldWork struct {
	backlog int
	bytes   int64
}

// Held returns how much of a tenant's backlog waits for targets that are down, and an estimate of the bytes that all such work takes
// in the store. For a tenant that holds less than the average, it is what they would take if all held as little.
func (q *Queue) Held(tenant job.Tenant) (backlog int, bytes int64) {
	h, now := q.held.Load(), time.Now()
	if h == nil || now.Sub(h.at) >= heldBacklogAge {
		h = &heldBacklog{at: now, byTenant: make(map[job.Tenant]heldWork)}
		q.each(h.add)
		q.held.Store(h)
	}
	own := h.byTenant[tenant]
	return own.backlog, min(h.bytes, own.bytes*int64(len(h.byTenant)))
}

func (h *heldBacklog) add(t *target) {
	if !t.outage.active.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	whole := t.outage.Holds(h.at)
	for l := range t.branches {
		n := int(l.heldForOutage)
		if whole {
			n = l.flowBacklog()
		}
		if own, bytes := h.byTenant[l.countedAs()], int64(n)*t.outage.MeanBytes(); n > 0 {
			h.byTenant[l.countedAs()] = heldWork{own.backlog + n, own.bytes + bytes}
			h.bytes += bytes
		}
	}
}

// IsDown reports whether the host or the path of a URL is down.
func (q *Queue) IsDown(url string) bool {
	t := q.find(job.TargetOf(url))
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.outage.IsDown(pathHash(url), time.Now())
}

// HoldOf returns the outage for which a job waits, or zero.
func (q *Queue) HoldOf(e job.Entry) hold.Period {
	t := q.find(e.Lane.Target)
	if t == nil {
		return hold.Period{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	return cmp.Or(t.outage.PeriodOf(e.ID, now), t.pace.Budget().HoldPeriod(now))
}
