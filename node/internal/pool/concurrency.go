package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
)

const (
	// unlimited is the concurrency limit of a member that has none.
	unlimited = math.MaxInt32
	// maxHint is the value from which a concurrency hint limits nothing.
	maxHint = 1 << 16
)

// slots is a member's concurrency limit.
type slots struct {
	inFlight int // on this node, including the requests that wait for the member's rate limiter
	stranded int // the streams that members carry for an owner that they have lost
	declared int // for all nodes together, or 0
	// hint is the member's X-Aqueduct-Max-Concurrent, for all nodes together, or 0. Successes raise it after hintUntil.
	hint      int
	hintUntil time.Time
	auto      adaptive.Limits  // each node finds its own
	kinds     kinds.Table      // of the plain calls under auto, whose durations differ between members
	search    bool             // a static member has auto; declared is then its maximum
	ping      *congestion.Ping // is due, and waits for startChecks
}

// total returns the limit for all nodes together, or 0 if there is none.
func (s *slots) total() int {
	return min(cmp.Or(s.declared, s.hint), cmp.Or(s.hint, s.declared))
}

// adaptive reports whether the node searches for the member's best concurrency.
func (m *member) adaptive(share targets.PoolShare) bool {
	inherited := share.Adaptive && !m.static
	return m.slots.search || inherited
}

// maxConcurrent returns the number of requests that this node may have in flight at the member.
func (m *member) maxConcurrent(share targets.PoolShare) int {
	if m.adaptive(share) {
		return min(m.ownSlots(share), m.slots.auto.Slots())
	}
	return m.ownSlots(share)
}

// ownSlots is maxConcurrent without the adaptive limit. Shares are rounded down, but a node that holds a share has at least one slot.
func (m *member) ownSlots(share targets.PoolShare) int {
	total := m.slots.total()
	if total == 0 {
		return unlimited
	}
	held, shares := share.Of(m.backend.URL)
	own := max(total*min(held, shares)/shares, min(held, 1))
	if share.RoundsUp && m.static { // a lone busy region holds a little less than all shares
		own = (total*min(held, shares) + shares - 1) / shares
	}
	return max(own-m.slots.stranded, 0)
}

// SetStranded sets how many of a member's slots are occupied by streams that no queue counts. See package carry.
func (r *Registry) SetStranded(id, member string, slots int) {
	r.update(id, func(p *pool, _ time.Time) {
		if m := p.find(member); m != nil {
			m.slots.stranded = slots
		}
	})
}

// sharesInUse returns how many nodes' shares the requests in flight occupy.
func (s *slots) sharesInUse(nodes int) int {
	switch total := s.total(); {
	case total == 0:
		return 0
	case s.inFlight <= 1:
		return s.inFlight
	default:
		return (s.inFlight*nodes + total - 1) / total
	}
}

// observe applies the concurrency hint of a response.
func (s *slots) observe(f feedback, now time.Time) {
	hintExpired := s.hint > 0 && !now.Before(s.hintUntil)
	switch {
	case f.maxConcurrent > 0:
		s.hint, s.hintUntil = f.maxConcurrent, now.Add(f.hintTTL)
	case hintExpired && f.verdict == success:
		s.hint = int(math.Ceil(float64(s.hint) * limitIncrease))
	}
	if s.hint >= maxHint {
		s.hint = 0
	}
}

// HasRoom implements placement.Pools. A call to a pool that is down need not wait for a slot, so that it fails or is held.
func (r *Registry) HasRoom(call *placement.Call) bool {
	share := r.cfg.Share(call.Pool)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[call.Pool]
	if e == nil {
		return true
	}
	c, anyUp := e.conditions(share, time.Now()), false
	if m := e.boundMember(call, c.now); m != nil && m.up(c.now) && !m.paused {
		slots := m.ownSlots(share)
		return !call.Kept.IsNext(slots-m.slots.inFlight, slots) && m.hasRoomForPlain(call.AtLimit, &c, c.bounded)
	}
	first := filter(cheapest(filter(e.members, isLocal)), func(m *member) bool { return !m.failing(c.now) })
	for _, m := range first {
		if !m.paused && m.hasRoomForPlain(call.AtLimit, &c, c.bounded) {
			return true
		}
	}
	for _, m := range e.members {
		anyUp = anyUp || m.up(c.now) && !m.paused && (isLocal(m) || call.MayCross)
	}
	return !anyUp || len(first) < len(e.members) && len(e.options(choiceOf(call), false, &c).ready) > 0
}

// Binding implements placement.Pools.
func (r *Registry) Binding(call *placement.Call) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[call.Pool]; e != nil {
		if m := e.boundMember(call, time.Now()); m != nil {
			return m.seed
		}
	}
	return 0
}

// boundMember returns the local member to which a call's session or sticky user ties it, or nil.
func (p *pool) boundMember(call *placement.Call, now time.Time) *member {
	if !p.sticky && !call.NamesState() {
		return nil
	}
	members := p.candidates(call, now)
	if p.sticky {
		members = stickyCandidates(members, choiceOf(call), now)
	}
	if len(members) != 1 || !isLocal(members[0]) {
		return nil
	}
	return members[0]
}

// hasRoomForPlain is room for a plain call, to which the adaptive limit may give room by its kind.
func (m *member) hasRoomForPlain(call *congestion.Call, c *conditions, breaker bool) bool {
	if m.roomWithin(m.ownSlots(c.share), c, breaker) == 0 {
		return false
	}
	if !m.adaptive(c.share) {
		return true
	}
	call.Describe(&m.slots.kinds)
	return m.slots.auto.Plain.Admits(call, c.now)
}

// startAdaptive counts the request in its member's adaptive limit.
func (l *lease) startAdaptive(now time.Time) {
	s, call := &l.member.slots, l.atLimit()
	if call == nil {
		l.ticket = s.auto.Start(now)
		return
	}
	call.Describe(&s.kinds)
	s.auto.Plain.Start(call, now)
	if ping, due := s.auto.Plain.NextPing(now); due {
		s.ping = new(ping)
		l.registry.wakeChecks()
	}
}

func (l *lease) endAdaptive(s adaptive.Sample, now time.Time) {
	slots, call := &l.member.slots, l.atLimit()
	if call == nil {
		slots.auto.Done(l.ticket, s, now)
		return
	}
	slots.auto.Plain.Done(call, s.Plain(), now)
	call.Teach(&slots.kinds, s.Plain())
}

// atLimit returns nil unless the request is a waiting client's plain call.
func (l *lease) atLimit() *congestion.Call {
	if l.want.Call == nil {
		return nil
	}
	return l.want.Call.AtLimit
}
