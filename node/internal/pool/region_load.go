package pool

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
)

// contendedFor is how long a member has no spare capacity after a call could not start. A waiting call asks again within maxRecheck.
const contendedFor = maxRecheck * 3 / 2

// noteBlocked records that none of a call's candidates could start it. A call that has spilled from another region has no claim to them.
func (p *pool) noteBlocked(call *placement.Call, candidates []*member, now time.Time) {
	if call.Spilled {
		return
	}
	p.regionsWantedAt = now
	for _, m := range candidates {
		m.blockedAt = now
	}
}

// spare returns the number of calls that may spill to a local member. About an eighth of its slots stay free, so that the region's
// own calls do not wait for spilled ones.
func (m *member) spare(c *conditions) int {
	if c.now.Sub(m.blockedAt) < contendedFor || m.outlier.State(c.now).Ejected() {
		return 0
	}
	free := m.room(c, true)
	if limit := m.maxConcurrent(c.share); limit != unlimited {
		free -= (limit + 3) / 8
	}
	return max(free, 0)
}

// noteServed updates the moving average of the time for which a request holds a slot of a local member.
func (p *pool) noteServed(took time.Duration) {
	p.serviceTime = cmp.Or(p.serviceTime, took)
	p.serviceTime += (took - p.serviceTime) / smoothing
}

// Load implements routes.Pools. By Little's law, a waiting call starts each time that one of the calls in flight ends.
func (r *Registry) Load(id string, backlog int) hop.Load {
	share := r.cfg.Share(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	load := hop.Load{Down: true}
	e := r.pools[id]
	if e == nil {
		return load
	}
	c := e.conditions(share, time.Now())
	c.allDown = false
	var busy, free int
	for _, m := range filter(e.members, isLocal) {
		room := min(m.room(&c, true), hop.MaxSpare)
		unavailable := m.out() && room == 0 || m.failing(c.now)
		load.Down = load.Down && unavailable
		busy += m.slots.inFlight
		if m.backend.SpillAfter == 0 && c.now.Sub(m.blockedAt) >= contendedFor {
			free += room
			load.Spare += min(m.spare(&c), hop.MaxSpare)
		}
	}
	load.Slots, load.Queued = busy+free, max(backlog-e.inFlight, 0)-free
	load.IntervalUS = cmp.Or(e.serviceTime, time.Second).Microseconds() / int64(max(load.Slots, 1))
	return load
}
