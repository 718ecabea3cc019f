package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/models/residency"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// lease is one slot of a member. Registry.mu guards it.
type lease struct {
	registry *Registry
	pool     *pool
	member   *member
	want     worker.Choice
	sendAt   time.Time // when the member's rate limiter allows the request
	adaptive bool      // the request counts in the member's adaptive limit
	ticket   adaptive.Ticket
	probe    bool // the request tests a failing member
	trial    bool // see startTrial
	released bool
	charged  limitCharge
	holdFor  time.Duration // the pool's hold_while_down
	// hostTicket is nil unless the member's host has limits of its own.
	hostTicket *hostlimit.Ticket

	// The following fields are set only for a route's call.
	exchange
	watchState
	quota        *memberQuota // nil once it is settled
	quotaTicket  quota.Ticket
	substitution string           // the message with which the node refuses the call in the member's place, or ""
	cacheUse     *promptcache.Use // nil unless the call has a prompt
	cacheResult  promptcache.Result
	modelUse     residency.Use
	crossing     *crossing // nil unless the member is a region
}

// take picks a member and takes a slot of it. It returns nil if no member can start the request.
func (p *pool) take(r *Registry, want worker.Choice, o *options, c *conditions) *lease {
	m, wait := p.pick(want, o, c)
	if m == nil {
		return nil
	}
	ticket, hostWait := m.sender.Take(hostRequest(want.Call), c.now)
	if hostWait.Reason != pace.NoWait { // another sender has been faster
		o.awaitsSlot = true
		return nil
	}
	l := &lease{registry: r, pool: p, member: m, want: want, sendAt: c.now.Add(wait), hostTicket: ticket}
	l.holdFor, l.bindsContent = c.share.HoldWhileDown, p.bindsContent()
	if o.sampled != nil {
		o.sampled.outlier.Sent(c.now)
	}
	if want.Call.NeedsSlot() {
		l.adaptive = m.adaptive(c.share)
		p.inFlight++
		m.slots.inFlight++
	}
	if l.adaptive {
		l.startAdaptive(c.now)
	}
	if !isLocal(m) || m.health.down() {
		p.regionsWantedAt = c.now
	}
	if !isLocal(m) {
		l.cross(o.failsOver(), c.now)
		return l
	}
	if want.Call == nil || !want.Call.Spilled {
		m.blockedAt = time.Time{}
	}
	l.chargeLimits(c)
	l.probe = !m.health.healthy() && !m.health.probing
	if l.probe {
		m.health.probing = true
	}
	if want.Call != nil {
		l.charge(c.now)
		l.startTrial(c.now)
		l.ollama = isOllama(m) && want.Call.Model != ""
		if l.ollama && loadsModel(want.Call) {
			l.modelUse = m.loaded.Start(m.ollamaName(want.Call.Model), c.now.Sub(want.Call.Arrived), c.now)
		}
		l.chooseWatch(o.candidates)
		l.trackUnanswered()
		l.resendsElsewhere = want.Call.Web && !p.sticky && l.hasEqual(o.candidates, c.now)
		l.substitution = p.substitutionError(m, want.Call)
		l.cacheUse = p.prompts.Start(want.Call.Prompt, &m.cache, c.now)
		l.sglang = m.server.sglang && l.cacheUse != nil
		l.asksForLoad = l.cacheUse != nil && l.adaptive && !m.mayBeProvider() && m.slots.auto.ReportsDue(c.now)
	}
	return l
}

// release frees the slot. Only the first call has an effect.
func (l *lease) release(s adaptive.Sample, now time.Time) {
	if l.released {
		return
	}
	l.settle(&pace.Signal{Unreachable: true}, now) // unless an outcome has settled the quota, the request was not sent
	m := l.member
	l.released = true
	l.hostTicket.Done(now)
	if l.want.Call.NeedsSlot() {
		l.pool.inFlight--
		m.slots.inFlight--
	}
	m.stalls.End(l.pending)
	delete(m.checks.unanswered, l)
	l.modelUse.End(l.cacheResult.Served, now)
	if l.adaptive {
		l.endAdaptive(s, now)
	}
	l.raiseLimit(l.cacheUse.Done(l.cacheResult, now))
	if l.probe {
		m.health.probing = false
	}
	if x := l.crossing; x != nil && x.node != nil {
		x.node.inFlight--
	}
}

// Cancel implements placement.Reservation.
func (l *lease) Cancel() {
	l.registry.update(l.want.Pool, func(_ *pool, now time.Time) {
		l.hostTicket.Cancel(now)
		l.release(adaptive.Sample{}, now)
	})
}

// lastResort reports whether every other member that may serve the request is down or has turned it away.
func (l *lease) lastResort(now time.Time) bool {
	return !slices.ContainsFunc(l.pool.candidates(l.want.Call, now), func(m *member) bool {
		untried := m != l.member && !slices.Contains(l.want.Tried, m.id)
		return untried && !m.health.down()
	})
}
