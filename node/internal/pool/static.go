package pool

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// staticRPS is the capacity of a member of a fixed list. It stands for no rate limit.
const staticRPS = 1e12

// SetRoutes makes the backends of each route the static members of its pool, and removes all other static members.
func (r *Registry) SetRoutes(table routing.Table) {
	r.dns.mu.Lock()
	defer r.dns.mu.Unlock()
	r.dns.setRoutes(table)
	r.setSticky(table)
	for _, id := range r.ids() {
		if table[id] == nil || table[id].Backends == nil {
			r.setBackends(id, nil)
		}
	}
	for _, route := range table {
		if route.Backends != nil {
			r.markInUse()
			r.setBackends(route.Pool, route)
			r.discoverModels(route)
		}
	}
	if r.fleet.client != nil { // a region that a reload adds must take the next call
		r.syncRegions()
	}
}

// setBackends replaces the static members of a pool with those of a route, which may be nil. A member that stays keeps its state. The
// caller holds r.dns.mu.
func (r *Registry) setBackends(id string, route *routing.Route) {
	var backends []routing.Backend
	if route != nil {
		backends = r.expand(route)
	}
	listed := make(map[string]bool, len(backends))
	limiters := make([]*hostlimit.Limiter, len(backends))
	for i, b := range backends {
		listed[b.Name] = true
		if b.Region == "" { // a region applies its own limits
			limiters[i] = r.limiterAt(b.URL)
		}
	}
	r.update(id, func(p *pool, now time.Time) {
		unlisted := func(m *member) bool { return m.static && !listed[m.id] }
		p.removed = append(p.removed, filter(p.members, unlisted)...)
		p.members = slices.DeleteFunc(p.members, unlisted)
		for i, b := range backends {
			m := p.find(b.Name)
			if m == nil {
				m = &member{id: b.Name, reputation: newReputation()}
				p.add(m)
			}
			m.configure(b)
			m.limits.Set(b.RPM, b.TPM, now)
			r.followHost(id, p, m, limiters[i])
			r.applyPause(id, m)
			if b.Region != "" {
				m.configureRegion(route)
			}
		}
	})
}

// configure applies a route's entry to a member.
func (m *member) configure(b routing.Backend) {
	if b.APIKey != m.backend.APIKey || b.Location() != m.backend.Location() { // what the node has learned belongs to the previous account
		m.health, m.quotas = health{probing: m.health.probing}, memberQuotas{}
		m.models, m.discovery, m.server = modelSet{}, discovery{}, serverState{}
		m.refusals, m.subjects, m.answered = refusals.Backend{}, refusals.Subjects{}, false
		m.users, m.suspicion = refusals.Users{}, suspicion{}
		m.checks.failed, m.outlier = false, outlier.Backend{}
		m.cache.Forget()
	}
	m.static, m.backend, m.address, m.capacity = true, b, b.URL, staticRPS
	m.account = issuers.AccountOf(fmt.Sprint(b.Location(), " ", b.Address, " ", b.Region), string(b.APIKey))
	m.slots.declared = b.MaxConcurrent
	m.setSearch()
}

// Addresses returns the addresses of a pool's members.
func (r *Registry) Addresses(id string) (addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		for _, m := range e.members {
			addresses = append(addresses, m.address)
			if named := m.namedURL(); named != "" {
				addresses = append(addresses, named)
			}
		}
	}
	return addresses
}

// namedURL returns the member's URL with its server name, as the member writes it in links, or "" if it has no such name.
func (m *member) namedURL() string {
	server := m.backend.Server
	if server == nil || server.Name == "" {
		return ""
	}
	u, _ := url.Parse(m.address) // package settings has checked it
	u.Host = server.Host(u)
	return u.String()
}

// location returns the member's URL or socket, for operators.
func (m *member) location() string { return cmp.Or(m.backend.Location(), m.address) }
