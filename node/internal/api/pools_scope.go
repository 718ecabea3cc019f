package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// poolReport is the body of GET /pools.
type poolReport struct {
	Pools        []apiwire.Pool `json:"pools"`
	MissingNodes []string       `json:"missing_nodes,omitempty"`
	coverage
}

// poolsIn adds the pools of the other nodes in a scope to own. A pool has one entry for each region, because its
// members register in one.
func (h *handler) poolsIn(ctx context.Context, scope fanout.Scope, own poolReport) poolReport {
	parts, covered, missing := gather(ctx, h, scope, "/pools?", own)
	sum := poolReport{Pools: []apiwire.Pool{}, coverage: covered}
	index := make(map[[2]string]int)
	for _, part := range parts {
		missing = append(missing, part.MissingNodes...)
		for _, p := range part.Pools {
			p.Region = cmp.Or(part.Region, h.Region)
			if at, found := index[[2]string{p.ID, p.Region}]; found {
				addPool(&sum.Pools[at], p)
				continue
			}
			index[[2]string{p.ID, p.Region}] = len(sum.Pools)
			sum.Pools = append(sum.Pools, p)
		}
	}
	slices.SortStableFunc(sum.Pools, func(a, b apiwire.Pool) int { return cmp.Compare(a.ID, b.ID) })
	sum.MissingNodes = slices.Compact(slices.Sorted(slices.Values(missing)))
	return sum
}

// addPool adds another node's view of a pool. A member gets the worst rating that a node has given it.
func addPool(sum *apiwire.Pool, other apiwire.Pool) {
	sum.Backlog += other.Backlog
	sum.InFlight += other.InFlight
	for _, m := range other.Members {
		at, found := slices.BinarySearchFunc(sum.Members, m.ID, func(s apiwire.PoolMember, id string) int {
			return cmp.Compare(s.ID, id)
		})
		if !found {
			sum.Members = slices.Insert(sum.Members, at, m)
			continue
		}
		s := &sum.Members[at]
		if m.InFlight > s.InFlight {
			s.MaxConcurrent, s.Auto = m.MaxConcurrent, m.Auto
		}
		if m.Reputation < s.Reputation {
			s.Reputation, s.EffectiveRPS = m.Reputation, m.EffectiveRPS
		}
		s.InFlight += m.InFlight
		s.Failing = s.Failing || m.Failing
		s.RecentFailures = max(s.RecentFailures, m.RecentFailures)
	}
	sum.MemberCount, sum.TotalCapacityRPS = len(sum.Members), 0
	for _, m := range sum.Members {
		sum.TotalCapacityRPS += m.DeclaredRPS * m.Reputation
	}
}
