package targets

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
)

// unknownClusterSize divides a shared limit until the node has learned the size of its cluster. The share must be small:
// the other nodes have not counted this node yet, so its requests come on top of the limit.
const unknownClusterSize = 100

// divisors returns the numbers by which a shared limit is divided. The caller holds p.mu.
func (p *Policy) divisors() pace.Parts {
	n := cmp.Or(p.nodes, unknownClusterSize)
	return pace.Parts{RPS: n, MaxConcurrent: n, Cost: n}
}

// mayLackSlot reports whether a node that starts cannot tell yet that it owns a slot of a limit. The caller holds p.mu.
func (p *Policy) mayLackSlot(key lending.Key, t Target) bool {
	d := &p.division
	if d.joining {
		return p.totalOf(key, t).MaxConcurrent > 0
	}
	if !t.Shared || p.nodes > 0 || d.peers == 0 {
		return false
	}
	seen := d.peers + 1
	for _, r := range d.regions {
		seen += r.nodes
	}
	return t.MaxConcurrent < seen
}

// SetNodes sets how many nodes divide the shared limits. Zero means that the number is unknown.
func (s *Service) SetNodes(nodes int) {
	p := s.policy
	p.mu.Lock()
	before := p.nodes
	if before != nodes {
		p.keepSharers(time.Now())
	}
	p.nodes = nodes
	p.changes++
	anyShared := p.hasSharedEntry()
	p.mu.Unlock()
	if anyShared && before != nodes {
		p.logger.Info("shared limits rebalanced", "nodes", nodes, "before", before)
	}
	s.reconfigure(nil)
}

// AwaitsShare reports whether the node has shared limits, but has not learned the size of its cluster yet.
func (p *Policy) AwaitsShare() bool {
	p.mu.RLock()
	unknown, pools, listed := p.nodes == 0, p.pools, p.targets.Backends
	anyShared := unknown && p.hasSharedEntry()
	p.mu.RUnlock()
	return anyShared || unknown && pools != nil && pools.AnyBut(listed)
}

// shared returns the totals of a target and the number of nodes, or nil if its limits are per node.
func (p *Policy) shared(host string) *apiwire.Shared {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if t := p.termsInEffect(host); t != (lending.Terms{}) {
		return &apiwire.Shared{Nodes: t.Nodes, Regions: t.Regions, RPS: t.RPS, MaxConcurrent: t.MaxConcurrent}
	}
	t := p.targets.For(host)
	if !t.Shared {
		return nil
	}
	return &apiwire.Shared{Nodes: p.nodes, RPS: t.RPS, MaxConcurrent: t.MaxConcurrent}
}

// hasSharedEntry reports whether any entry has shared: true. The caller holds p.mu.
func (p *Policy) hasSharedEntry() bool {
	for _, entries := range []map[string]Target{p.targets.Hosts, p.webhooks.Hosts, p.targets.Pools} {
		for _, t := range entries {
			if t.Shared {
				return true
			}
		}
	}
	return p.targets.Default.Shared || p.webhooks.Default.Shared
}
