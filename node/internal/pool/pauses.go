package pool

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file connects the members to package pauses, which decides which of them are paused.

func isActive(m *member) bool { return !m.paused }

func allPaused(members []*member) bool {
	return len(members) > 0 && !slices.ContainsFunc(members, isActive)
}

// out reports whether the member is down, or paused by an operator.
func (m *member) out() bool { return m.paused || m.health.down() }

func (m *member) forPauses(pool string) pauses.Backend {
	return pauses.Backend{Pool: pool, Name: m.id, URL: m.location(), IP: m.backend.Address, InFlight: m.slots.inFlight, IsRegion: !isLocal(m)}
}

// Members implements pauses.Pools.
func (r *Registry) Members() (all []pauses.Backend) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.pools)) {
		for _, m := range r.pools[id].members {
			all = append(all, m.forPauses(id))
		}
	}
	return all
}

// SetPaused implements pauses.Pools.
func (r *Registry) SetPaused(paused func(pauses.Backend) bool) {
	r.mu.Lock()
	r.paused = paused
	r.mu.Unlock()
	for _, id := range r.ids() {
		r.update(id, func(p *pool, _ time.Time) {
			for _, m := range p.members {
				r.applyPause(id, m)
			}
		})
	}
}

// EndWaits ends the pauses that members have asked for. host is that of a pool, or of members.
func (r *Registry) EndWaits(host string) {
	for _, id := range r.ids() {
		r.update(id, func(p *pool, _ time.Time) {
			for _, m := range p.members {
				if at := (job.Lane{Target: job.TargetOf(m.address)}).Host(); host != at && host != job.PoolHost(id) {
					continue
				}
				m.pausedUntil = time.Time{}
				for _, q := range m.quotas.byKey {
					q.Resume()
				}
			}
		})
	}
}

// applyPause sets whether a member is paused. The caller holds r.mu.
func (r *Registry) applyPause(id string, m *member) {
	m.paused = r.paused != nil && r.paused(m.forPauses(id))
}

// withoutPaused removes the paused members from a call's candidates. If all are paused, the call waits for them, unless others have
// refused it and nothing shows that they would serve it. A misspelled model or path thus gets its error at once.
func (p *pool) withoutPaused(members []*member, call *placement.Call, now time.Time) []*member {
	if !allPaused(members) {
		return filter(members, isActive)
	}
	if call.NamesState() || slices.ContainsFunc(members, func(m *member) bool { return m.endpoint(call, now).served }) {
		return members
	}
	listed := slices.ContainsFunc(members, func(m *member) bool { return m.lists(call.Model) })
	refusers := filter(p.reachable(call, now), func(m *member) bool {
		refuses := m.refusesEndpoint(call, now) || !listed && m.refusesModel(call, now)
		return refuses && !m.paused
	})
	if len(refusers) > 0 {
		return refusers
	}
	return members
}

// replacesPaused reports whether a member is more expensive than a paused one. A call may spill to it past a call of low priority,
// which waits for the resume.
func (p *pool) replacesPaused(m *member) bool {
	after := m.backend.SpillAfter
	return after > 0 && slices.ContainsFunc(p.members, func(other *member) bool { return other.paused && other.backend.SpillAfter < after })
}
