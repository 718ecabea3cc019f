package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// staticRPS is the capacity of a member of a fixed list. It stands for no rate limit.
const staticRPS = 1e12

// SetRoutes makes the fixed list of each route the static members of its pool, and removes all other static members. The ID of a
// static member is its URL. A member that stays keeps its state.
func (r *Registry) SetRoutes(table routing.Table) {
	for _, id := range r.ids() {
		r.update(id, func(p *pool, _ time.Time) {
			p.members = slices.DeleteFunc(p.members, func(m *member) bool {
				return m.static && (table[id] == nil || !slices.Contains(table[id].Backends, m.id))
			})
		})
	}
	for _, route := range table {
		for _, url := range route.Backends {
			r.markInUse()
			r.update(route.Pool, func(p *pool, _ time.Time) {
				m := p.find(url)
				if m == nil {
					m = &member{id: url, reputation: newReputation()}
					p.add(m)
				}
				m.static, m.address, m.capacity, m.slots.declared = true, url, staticRPS, route.MaxConcurrent
				m.slots.search = route.Adaptive
			})
		}
	}
}

// Addresses returns the addresses of a pool's members.
func (r *Registry) Addresses(id string) (addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		for _, m := range e.members {
			addresses = append(addresses, m.address)
		}
	}
	return addresses
}
