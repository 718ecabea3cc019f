package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
	"github.com/aquifer-fleet/aquifer/node/internal/placement"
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
	declared int // for all nodes together, or 0
	// hint is the member's X-Aqueduct-Max-Concurrent, for all nodes together, or 0. Successes raise it after hintUntil.
	hint      int
	hintUntil time.Time
	auto      adaptive.Limits // each node finds its own
	search    bool            // a static member has auto; declared is then its maximum
	ping      *adaptive.Ping  // is due, and waits for startChecks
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

// maxConcurrent returns the number of requests that this node may have in flight at the member. Shares are rounded down, but a
// node that holds a share has at least one slot.
func (m *member) maxConcurrent(share targets.PoolShare) int {
	n := unlimited
	if total := m.slots.total(); total > 0 {
		n = max(total*min(share.Slots, share.Nodes)/share.Nodes, min(share.Slots, 1))
	}
	if m.adaptive(share) {
		n = min(n, m.slots.auto.Slots())
	}
	return n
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

// Slots implements placement.SlotCounter.
func (r *Registry) Slots(call *placement.Call) (sum timeshare.Slots) {
	share := r.cfg.Share(call.Pool)
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[call.Pool]; e != nil {
		for _, m := range filter(e.candidates(call, time.Now()), isLocal) {
			limit := m.maxConcurrent(share)
			free := max(limit-m.slots.inFlight, 0)
			sum.Total += limit
			sum.Free += free
			if free == 1 && m.slots.auto.Plain.OnlySpareIsFree() {
				sum.Spare++
			}
		}
	}
	return sum
}

// startAdaptive counts the request in its member's adaptive limit.
func (l *lease) startAdaptive(now time.Time) {
	s, call := &l.member.slots, l.want.Call
	if call == nil || call.Subject == 0 {
		l.ticket = s.auto.Start(now)
		return
	}
	l.ticket = s.auto.Plain.Start(adaptive.Call{Light: call.Demand.Light, Computes: call.Demand.Computes}, now)
	if ping, due := s.auto.Plain.NextPing(now); due {
		s.ping = new(ping)
		l.registry.wakeChecks()
	}
}
