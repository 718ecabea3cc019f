package pool

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file connects the members to package hostlimit. A member whose host is at its limit has no room, so a call stays
// in the fair queue or goes to another member.

// limiterAt returns the limiter of the host in a member's URL. The caller must not hold r.mu.
func (r *Registry) limiterAt(url string) *hostlimit.Limiter {
	return r.cfg.HostLimits.For(job.Lane{Target: job.TargetOf(url)}.Host())
}

// followHost connects a member to a limiter, which may be nil. The members of a pool at one host take their turns
// together. The caller holds r.mu.
func (r *Registry) followHost(id string, p *pool, m *member, limiter *hostlimit.Limiter) {
	if m.hostLimiter == limiter {
		return
	}
	m.sender = nil
	for _, other := range p.members {
		if other.hostLimiter == limiter {
			m.sender = other.sender
		}
	}
	m.hostLimiter = limiter
	if m.sender == nil && limiter != nil {
		m.sender = limiter.NewSender(func() { r.update(id, func(p *pool, _ time.Time) { p.blocked = true }) })
	}
}

// hostRequest describes a call to its host's limiter. call is nil for a pool job.
func hostRequest(call *placement.Call) hostlimit.Request {
	if call == nil {
		return hostlimit.Request{}
	}
	return hostlimit.Request{ClientWaits: call.Demand.ClientWaits, Slotless: call.Slotless}
}

// hostHasRoom reports whether the limits of the member's host admit a request. If not, the pool is updated when they
// may.
func (m *member) hostHasRoom(call *placement.Call, now time.Time) bool {
	return m.sender.Wait(hostRequest(call), now).Reason == pace.NoWait
}

// slotlessWait returns how long the member's host delays a slotless call. The limiter wakes no pool for such a call.
func (m *member) slotlessWait(call *placement.Call, now time.Time) time.Duration {
	if call == nil || !call.Slotless {
		return 0
	}
	return m.sender.Wait(hostRequest(call), now).For
}

// hostSlots returns the concurrency limit of the member's host for all nodes together. A pool's queue is not held to
// this node's share, because only a request that the limiter refuses makes the node borrow more.
func (m *member) hostSlots() int {
	if limiter := m.sender.Limiter(); limiter != nil {
		if slots, limited := limiter.TotalSlots(); limited {
			return slots
		}
	}
	return unlimited
}

// hostRoom returns how many more permits the queue may issue for the member, as far as its host is concerned.
func (m *member) hostRoom() int {
	limiter := m.sender.Limiter()
	if limiter == nil {
		return unlimited
	}
	room := max(m.hostSlots()-m.slots.inFlight, 0)
	if m.static {
		return room
	}
	// A pool job waits for the rate with its permit.
	return int(min(float64(room), 1+limiter.Rate()*maxSlotWait.Seconds()))
}

// hostBottleneck returns b, or the limit of the member's host if that delays some calls longer. Each has the given
// tokens.
func (m *member) hostBottleneck(b quota.Bottleneck, calls, tokens float64, now time.Time) quota.Bottleneck {
	limiter := m.sender.Limiter()
	if limiter == nil {
		return b
	}
	host := limiter.Bottleneck(calls, tokens, now)
	if host.Drain <= b.Drain {
		return b
	}
	return quota.Bottleneck{
		Cause: quota.ByReportedLimit, RPS: host.RPS, Drain: host.Drain, Limit: quota.View(host.Quota),
	}
}

// chargeHost sets the request's cost at its host. tokens is its estimated or reported size.
func (l *lease) chargeHost(tokens float64, now time.Time) {
	if l.hostTicket == nil {
		return
	}
	cost := 1.0
	if l.hostTicket.CountsTokens() {
		cost = max(tokens, 1)
	}
	if call := l.want.Call; call != nil {
		cost = cmp.Or(call.Cost, cost)
	}
	l.hostTicket.SetCost(cost, now)
}
