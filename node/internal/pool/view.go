package pool

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxHealthMembers limits the members that GET /health lists across all pools, because probes call that route often.
const maxHealthMembers = 1000

// List implements api.Pools.
func (r *Registry) List() []apiwire.Pool {
	list := slices.AppendSeq([]apiwire.Pool{}, maps.Values(r.views(math.MaxInt)))
	slices.SortFunc(list, func(a, b apiwire.Pool) int { return strings.Compare(a.ID, b.ID) })
	return list
}

// Health returns the pools entry of GET /health. That route needs no token, so the addresses lack their queries, which may hold keys.
// A route's backend has no address, and a number in place of its name, which is its URL by default.
func (r *Registry) Health() apiwire.PoolsByID {
	views := r.views(maxHealthMembers)
	for _, v := range views {
		for i := range v.Members {
			m := &v.Members[i]
			m.Address, _, _ = strings.Cut(m.Address, "?")
			if m.Static {
				m.ID, m.Address = "backend-"+strconv.Itoa(i+1), ""
			}
		}
	}
	return views
}

// views describes the pools that have members or unfinished jobs. It lists at most limit members in total.
func (r *Registry) views(limit int) apiwire.PoolsByID {
	views := apiwire.PoolsByID{}
	for _, id := range r.ids() {
		views[id] = r.view(id, limit)
		limit -= len(views[id].Members)
	}
	for _, q := range r.cfg.PoolQueues() {
		id, ok := job.PoolOfTarget(q.Target)
		if !ok || q.Backlog == 0 {
			continue
		}
		v, ok := views[id]
		if !ok {
			v = r.view(id, 0)
		}
		v.Backlog, v.InFlight = q.Backlog, q.InFlight
		views[id] = v
	}
	return views
}

// MemberURLs returns the URLs of a pool's members in this region that are not paused.
func (r *Registry) MemberURLs(id string) (urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		for _, m := range e.members {
			if m.region == nil && !m.paused {
				urls = append(urls, m.address)
			}
		}
	}
	return urls
}

// Declared implements targets.Pools.
func (r *Registry) Declared(id string, share targets.PoolShare) (rps float64, maxConcurrent int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[id]
	if e == nil {
		return 0, 0
	}
	if !slices.ContainsFunc(e.members, func(m *member) bool { return m.static }) {
		for _, m := range e.members {
			rps += m.capacity
		}
	}
	for _, m := range e.members {
		if m.region == nil && m.fixedLimit(share) == 0 {
			return rps, 0
		}
		maxConcurrent += m.fixedLimit(share)
	}
	return rps, maxConcurrent
}

// fixedLimit returns the member's concurrency limit for all nodes together, or 0 if it has none or an automatic one.
func (m *member) fixedLimit(share targets.PoolShare) int {
	if m.adaptive(share) {
		return 0
	}
	return m.slots.declared
}

// Has reports whether a pool has members.
func (r *Registry) Has(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pools[id] != nil
}

// ids returns the IDs of the pools that have members, in order.
func (r *Registry) ids() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.pools))
}

func (r *Registry) view(id string, limit int) apiwire.Pool {
	share := r.cfg.Share(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	v, now := apiwire.Pool{ID: id, Members: []apiwire.PoolMember{}}, time.Now()
	e := r.pools[id]
	if e == nil {
		return v
	}
	v.MemberCount = len(e.members)
	for _, m := range e.members {
		if !m.static {
			v.TotalCapacityRPS += m.capacity * m.reputation.score
		}
		if len(v.Members) < limit {
			v.Members = append(v.Members, m.view(share, now))
		}
	}
	return v
}

func (m *member) view(share targets.PoolShare, now time.Time) apiwire.PoolMember {
	v := apiwire.PoolMember{
		ID: m.id, Address: m.location(), Static: m.static, Failing: m.health.down(), Reputation: m.reputation.score,
		InFlight: m.slots.inFlight, MaxConcurrent: m.shownLimit(share), DeclaredMaxConcurrent: m.slots.declared,
		RecentFailures: m.traffic.recentFailures(now),
	}
	if !m.static {
		v.DeclaredRPS, v.HeartbeatIntervalSeconds, v.HeartbeatAgeMS = m.capacity, m.interval.Seconds(), now.Sub(m.lastHeartbeat).Milliseconds()
	}
	if !m.static || m.limit > 0 {
		v.EffectiveRPS = m.weight(now)
	}
	if m.adaptive(share) {
		v.Auto = m.slots.auto.Explain()
	}
	return v
}

// shownLimit returns the node's current limit on the member's requests in flight, or 0 if it has none.
func (m *member) shownLimit(share targets.PoolShare) int {
	if n := m.maxConcurrent(share.WithLent()); n != unlimited {
		return n
	}
	return 0
}
