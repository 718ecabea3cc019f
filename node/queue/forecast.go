package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// maxForecastQueues limits how long a forecast holds a target's lock. Only the target's rate and concurrency apply to the jobs of
// further tenant queues.
const maxForecastQueues = 10_000

// Forecast predicts how the backlog of a target drains. It is zero if no job waits.
func (q *Queue) Forecast(name string) pace.Forecast {
	t := q.find(name)
	if t == nil {
		return pace.Forecast{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.pace.Forecast(t.backlog-t.pace.Budget().InFlight(), t.waitingFlows, time.Now())
	if t.paused && f.Bottleneck.Limit != "" {
		f.Bottleneck = pace.Bottleneck{Limit: pace.LimitPaused}
		for key := range f.Keys {
			f.Keys[key] = f.Bottleneck
		}
	}
	return f
}

// waitingFlows yields the flows that have waiting jobs, and their number.
func (t *target) waitingFlows(yield func(*pace.Flow[*tenantQueue], int) bool) {
	left := maxForecastQueues
	for _, l := range t.tenantQueues {
		if waiting := int(l.backlog) - l.flow.InFlight(); left == 0 || waiting > 0 && !yield(&l.flow, waiting) {
			return
		}
		left--
	}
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
