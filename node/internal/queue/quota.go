package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Observe passes an event of a route's call to the state of its quota's owner.
func (q *Queue) Observe(owner quota.Owner, e quota.Event) {
	t := q.find(owner.Backend)
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	resumed := t.pace.Observe(owner.Key, e, now)
	if resumed {
		t.wakeHolds()
		t.schedule(now)
	}
}

// Prospect returns whether waiting can still help a rejected call of a route.
func (q *Queue) Prospect(owner quota.Owner) quota.Prospect {
	t := q.find(owner.Backend)
	if t == nil {
		return quota.Prospect{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Prospect(owner.Key)
}

// Quotas returns the limits that a target has reported for a job.Request.LimitKey.
func (q *Queue) Quotas(target string, key job.Tenant) []pace.QuotaView {
	t := q.find(target)
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Quotas(key, time.Now())
}
