package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Backends implements routes.Pools. rows may be those of one user, who must not see the quotas of other API keys.
func (r *Registry) Backends(id string, rows []stats.Row) (backends []stats.Backend) {
	visible := make(map[job.Tenant]*stats.Row, len(rows))
	for i := range rows {
		visible[rows[i].LimitKey] = &rows[i]
	}
	share := r.cfg.Share(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		now := time.Now()
		for _, m := range e.members {
			backends = append(backends, m.backendView(visible, share, now))
		}
	}
	return backends
}

func (m *member) backendView(visible map[job.Tenant]*stats.Row, share targets.PoolShare, now time.Time) stats.Backend {
	view := stats.Backend{
		Name: m.id, URL: m.location(), Health: m.health.view(), Paused: m.paused, SpillAfter: m.backend.SpillAfter,
		Models: m.modelNames(), PrivateModels: m.learnsModels() && m.discovery.private, Quotas: m.quotaViews(visible, now),
		InFlight: m.slots.inFlight, MaxConcurrent: m.shownLimit(share), Calls: m.calls, PromptCache: m.cache.View(),
		TotalConcurrent: m.fixedLimit(share), RecentFailures: m.traffic.recentFailures(now),
	}
	if m.adaptive(share) {
		view.AutoReason = m.slots.auto.Explain()
	}
	untried := m.isLocalBackend() && !m.answered // heartbeats vouch for the other members
	if untried && view.Health == stats.Healthy {
		view.Health = stats.Unknown
	}
	switch state := m.outlier.State(now); {
	case state == outlier.Failing && !m.checks.failed && !m.stopped: // its trials also open the circuit breaker
		view.Health = stats.Failing
	case state == outlier.Slow && m.health.healthy():
		view.Health = stats.Slow
	}
	if g := m.region; g != nil {
		view.URL, view.Region = "", m.backend.Region
		if m.health.down() && slices.ContainsFunc(g.nodes, func(n *regionNode) bool { return !n.load.Down }) { // see region.serves
			view.Health = stats.BadKey
		}
	}
	return view
}

// quotaViews returns the limits that the member has reported for the visible API keys and models, in their order.
func (m *member) quotaViews(visible map[job.Tenant]*stats.Row, now time.Time) (views []stats.BackendQuota) {
	for key, q := range m.quotas.byKey {
		row := visible[key]
		if row == nil || q.expired(now) {
			continue
		}
		for _, limit := range q.Views(now) {
			v := stats.BackendQuota{Model: row.Model, QuotaView: pace.QuotaView(limit)}
			if m.backend.APIKey == "" {
				v.Key = row.Key
			}
			views = append(views, v)
		}
	}
	slices.SortStableFunc(views, func(a, b stats.BackendQuota) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Model, b.Model))
	})
	return views
}

func (h *health) view() stats.Health {
	switch {
	case h.healthy():
		return stats.Healthy
	case h.cooldown == hangCooldown:
		return stats.Hung
	case h.refusal == modelapi.BadKey:
		return stats.BadKey
	case h.refusal == modelapi.NoCredit:
		return stats.NoCredit
	case h.refusal == modelapi.Unexplained:
		return stats.Refusing
	case h.overloaded:
		return stats.Overloaded
	}
	return stats.Down
}
