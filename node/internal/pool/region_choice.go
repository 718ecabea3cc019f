package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// A call goes to another region in one of two ways:
//
//   - It spills if a local backend is up but too slow. It then takes only capacity that the region has spare, and comes back if it
//     does not start at once. Overloaded regions therefore keep their own work.
//   - It fails over if no local backend can serve it. It then waits in the region's fair queue like that region's own calls.

// maxQueuedHops limits the calls that have failed over and wait at one node. The others stay here, in case a local backend returns.
const maxQueuedHops = 16

func isLocal(m *member) bool { return m.region == nil }

func (p *pool) hasRegions() bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return !isLocal(m) })
}

// Up reports whether a local member of a pool takes calls, and whether another region does.
func (r *Registry) Up(pool string) (local, region bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[pool]; e != nil {
		for _, m := range e.members {
			up := !m.health.down() && !m.paused && !m.failing(time.Now())
			local, region = local || up && isLocal(m), region || up && !isLocal(m)
		}
	}
	return local, region
}

// reachable returns the members that a call may use: the local ones, and the regions that are up and have not just declined such a call.
// No member substitutes its model for that of a call from another region, because that region may have the right model.
func (p *pool) reachable(call *placement.Call, now time.Time) []*member {
	return filter(p.members, func(m *member) bool {
		if isLocal(m) {
			return !call.Crossed || !m.substitutes(call.Model)
		}
		return call.MayCross && m.takesHops(call, now)
	})
}

func (m *member) takesHops(call *placement.Call, now time.Time) bool {
	q := m.quotas.find(call, now)
	declining := q != nil && now.Before(q.declinedUntil)
	return !m.health.down() && !declining
}

// withoutExpensive removes the local members that have a higher spill_after than others. Regions stay, because they cost no more.
func withoutExpensive(members []*member) []*member {
	cheap := cheapest(members)
	return filter(members, func(m *member) bool { return !isLocal(m) || m.backend.SpillAfter == cheap[0].backend.SpillAfter })
}

// failsOver reports whether none of the local candidates is up. A steered call has others to fall back on.
func (o *options) failsOver() bool {
	return !o.steered && !slices.ContainsFunc(o.candidates, func(m *member) bool { return isLocal(m) && !m.health.down() })
}

// hopDelay returns the time until a call would start in the member's region, or never if the region cannot take it now. It returns
// 0 for a local member.
func (o *options) hopDelay(m *member, c *conditions) time.Duration {
	switch {
	case isLocal(m):
		return 0
	case m.health.down() && c.allDown: // the call fails at once, as it does at a local member
		return time.Hour
	}
	_, delay := m.region.soonest(o.call, o.failsOver())
	return delay
}

// staleProbe is how much older than the latest probe of its region a node's probe may be before other nodes are preferred. The node
// may have hung meanwhile.
const staleProbe = 2 * sweepInterval

// nodeRank orders the nodes of a region that can take a call. The lowest is the best.
type nodeRank struct {
	wait     time.Duration
	age      time.Duration // of the node's probe, in whole multiples of staleProbe
	inFlight int
}

func (a nodeRank) compare(b nodeRank) int {
	return cmp.Or(cmp.Compare(a.wait, b.wait), cmp.Compare(a.age, b.age), cmp.Compare(a.inFlight, b.inFlight))
}

// soonest returns the node at which a call would start first, and the time until then. It returns nil and never if no node can take it.
func (g *region) soonest(call *placement.Call, failover bool) (best *regionNode, delay time.Duration) {
	all := g.summarize()
	least := nodeRank{wait: never}
	for _, n := range g.nodes {
		since := n.inFlight - n.reported
		r := nodeRank{age: all.probed.Sub(n.Probed).Truncate(staleProbe), inFlight: n.inFlight}
		switch {
		case !g.serves(n), n.load.Standby && all.hasOwner:
			continue
		case since < n.load.Spare, !call.NeedsSlot(): // the call starts at once
		case failover && n.inFlight < n.load.Slots+maxQueuedHops:
			r.wait = time.Duration(n.load.Ahead(since)) * all.interval
		default:
			continue
		}
		if r.compare(least) < 0 {
			best, least = n, r
		}
	}
	if best == nil {
		return nil, never
	}
	return best, max(all.roundTrip, time.Nanosecond) + least.wait
}

// regionSummary describes the nodes of a region that serve a route. They are equally far and share their backends, so the differences
// between their own figures are noise, which would pile the calls up at one node.
type regionSummary struct {
	roundTrip time.Duration // the shortest
	interval  time.Duration // the mean of hop.Load.IntervalUS
	probed    time.Time     // the latest
	hasOwner  bool          // a node is not on standby
}

func (g *region) summarize() regionSummary {
	s := regionSummary{roundTrip: never}
	s.hasOwner = slices.ContainsFunc(g.nodes, func(n *regionNode) bool { return g.serves(n) && !n.load.Standby })
	var count time.Duration
	for _, n := range g.nodes {
		standsBy := n.load.Standby && s.hasOwner
		if !g.serves(n) || standsBy {
			continue
		}
		count++
		s.roundTrip = min(s.roundTrip, n.RoundTrip)
		s.interval += time.Duration(n.load.IntervalUS) * time.Microsecond
		if n.Probed.After(s.probed) {
			s.probed = n.Probed
		}
	}
	s.interval /= max(count, 1)
	return s
}
