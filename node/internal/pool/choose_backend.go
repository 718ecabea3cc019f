package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// pick selects one of the members that are ready, and returns how long the request must wait for that member's rate limiter. It returns
// nil if none is ready, or if the call is held.
func (p *pool) pick(want worker.Choice, o *options, c *conditions) (*member, time.Duration) {
	p.avoidLoads(want, o, c.now)
	best := p.pickByCache(want, o, c)
	if o.hold > 0 {
		return nil, 0
	}
	if best == nil {
		best = o.preferred(want, c)
	}
	if best == nil {
		best = o.soonest(want, c)
		if best == nil {
			return nil, 0
		}
		// Virtual time advances to the position of the picked member. A member that was passed over earns no credit.
		elapsed := best.debt / best.weight(c.now)
		for _, m := range p.members {
			m.debt = max(m.debt-elapsed*m.weight(c.now), 0)
		}
	}
	p.picks++
	wait := best.wait(c.share, c.now)
	best.debt, best.lastSend = 1, c.now.Add(wait)
	return best, wait
}

// preferred returns the member of a request's session, if that member can start the request now.
func (o *options) preferred(want worker.Choice, c *conditions) *member {
	m := o.sessionMember(want, c)
	if !slices.Contains(o.ready, m) || m.wait(c.share, c.now) > 0 {
		return nil
	}
	return m
}

// sessionMember returns the member that a request's session prefers, or nil. It uses weighted rendezvous hashing, which needs no
// state, gives the same result on every node, and moves only the sessions of a member that fails.
func (o *options) sessionMember(want worker.Choice, c *conditions) (best *member) {
	if want.Affinity == 0 || !o.readyLocally() {
		return nil
	}
	var top float64
	for _, m := range o.candidates {
		tried := m.id == want.Avoid || slices.Contains(want.Tried, m.id)
		sameTier := isLocal(m) && m.backend.SpillAfter == o.ready[0].backend.SpillAfter
		if !sameTier || tried || m.losesSessions(c) {
			continue
		}
		if score := m.capacity / -math.Log(uniform(want.Affinity^m.seed)); score > top {
			best, top = m, score
		}
	}
	return best
}

// readyLocally reports whether the members that can start the request are in this region.
func (o *options) readyLocally() bool { return len(o.ready) > 0 && isLocal(o.ready[0]) }

// losesSessions reports whether the member is paused, or is down and cannot be tested now. A member that is only busy keeps its sessions.
func (m *member) losesSessions(c *conditions) bool {
	return m.weight(c.now) == 0 || m.health.down() && m.room(c, true) == 0
}

// uniform maps a number to (0,1) with the finalizer of SplitMix64.
func uniform(x uint64) float64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return (float64((x^x>>31)>>12) + 0.5) / (1 << 52)
}

// soonest returns the best member that is ready. It returns want.Avoid only if there is no other.
func (o *options) soonest(want worker.Choice, c *conditions) *member {
	var best, avoided *member
	for _, m := range o.ready {
		switch {
		case m.id == want.Avoid:
			avoided = m
		case best == nil || c.compare(m, best) < 0:
			best = m
		}
	}
	return cmp.Or(best, avoided)
}

// compare orders members by how soon they can start a request, and then by how full they are. Stride scheduling decides among equals.
// Without concurrency limits, it also decides among all members that are ready within minSendWait, which keeps requests in proportion
// to the weights.
func (c *conditions) compare(a, b *member) int {
	waitA, waitB := a.wait(c.share, c.now), b.wait(c.share, c.now)
	stride := cmp.Compare(a.debt/a.weight(c.now), b.debt/b.weight(c.now))
	if !c.bounded {
		return cmp.Or(cmp.Compare(max(waitA, minSendWait), max(waitB, minSendWait)), stride)
	}
	load := func(m *member) float64 { return float64(m.slots.inFlight) / float64(m.maxConcurrent(c.share)) }
	return cmp.Or(cmp.Compare(waitA, waitB), cmp.Compare(load(a), load(b)), stride)
}
