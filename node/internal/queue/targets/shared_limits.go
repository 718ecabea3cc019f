package targets

import (
	"cmp"
	"slices"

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

// SetNodes sets how many nodes divide the shared limits. Zero means that the number is unknown.
func (s *Service) SetNodes(nodes int) {
	p := s.policy
	p.mu.Lock()
	before := p.nodes
	p.nodes = nodes
	p.changes++
	anyShared := len(p.sharedSlots()) > 0
	p.mu.Unlock()
	if anyShared && before != nodes {
		p.logger.Info("shared limits rebalanced", "nodes", nodes, "before", before)
	}
	p.warnIfTooFewSlots()
	s.reconfigure(nil)
}

// AwaitsShare reports whether the node has shared limits, but has not learned the size of its cluster yet.
func (p *Policy) AwaitsShare() bool {
	p.mu.RLock()
	unknown, pools, listed := p.nodes == 0, p.pools, p.targets.Backends
	anyShared := unknown && len(p.sharedSlots()) > 0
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

// warnIfTooFewSlots logs the hosts whose shared max_concurrent is less than the number of nodes. Each node keeps at least
// one slot, so the cluster can exceed such a limit.
func (p *Policy) warnIfTooFewSlots() {
	p.mu.RLock()
	var short []string
	for name, slots := range p.sharedSlots() {
		if slots < p.nodes {
			short = append(short, name)
		}
	}
	nodes := p.nodes
	p.mu.RUnlock()
	if len(short) == 0 {
		return
	}
	slices.Sort(short)
	p.logger.Warn("max_concurrent is shared by more nodes than it has slots; each node may still have one request in flight",
		"nodes", nodes, "of", short)
}

// sharedSlots returns the max_concurrent of each shared entry, keyed by the entry's name for the log. The caller holds p.mu.
func (p *Policy) sharedSlots() map[string]int {
	found := map[string]int{}
	for kind, all := range map[string]Targets{"target": p.targets, "webhook receiver": p.webhooks} {
		if all.Default.Shared {
			found[kind+" any other"] = all.Default.MaxConcurrent
		}
		for host, t := range all.Hosts {
			if t.Shared {
				found[kind+" "+host] = t.MaxConcurrent
			}
		}
	}
	for id, t := range p.targets.Pools {
		if t.Shared {
			found["pool "+id] = t.MaxConcurrent
		}
	}
	return found
}
