package pool

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// This file connects the members to package refusals, which has the policy.

// maxSecondTryWait is how long a refused call may have to wait for another member's quota. Its client's own mistake is the likelier
// cause, and should not take longer to report.
const maxSecondTryWait = time.Minute

// withoutRefusers returns those of a call's candidates that are not expected to refuse it, or all if there is no better choice.
func (p *pool) withoutRefusers(members []*member, call *placement.Call, now time.Time) []*member {
	if len(members) < 2 || call.NamesState() || p.sticky && call.Plain { // only the state or the user decides
		return members
	}
	members = withoutAvoided(members, now, func(m *member) bool { return m.users.Avoided(call.User, now) })
	switch {
	case call.Subject != 0:
		return withoutAvoided(members, now, func(m *member) bool { return m.subjects.Avoided(call.Subject, now) })
	case !call.Comparable():
		return filterOrAll(members, func(m *member) bool { return !m.health.inferred })
	}
	if next := p.nextAfterRefusal(members, call, now); len(next) > 0 {
		return next
	}
	avoided := func(m *member) bool { return m.refusals.Avoided(call.Evidence(), now) }
	return filter(members, func(m *member) bool {
		return !avoided(m) || !slices.ContainsFunc(members, func(other *member) bool {
			mayReplace := m.health.inferred || other.standsInFor(m)
			return mayReplace && other.up(now) && !avoided(other)
		})
	})
}

// standsInFor reports whether a call may move to m without a known reason: m is in the same region as other, and no more expensive.
func (m *member) standsInFor(other *member) bool {
	bothLocal := isLocal(m) && isLocal(other)
	return bothLocal && m.backend.SpillAfter <= other.backend.SpillAfter
}

// nextAfterRefusal returns the members that are most likely to serve a call that others have refused. It returns none if the call
// has no open case, or if the refusal stands.
func (p *pool) nextAfterRefusal(members []*member, call *placement.Call, now time.Time) []*member {
	c := p.cases.Of(call.ID)
	if c == nil || c.Settled {
		return nil
	}
	prospect := func(m *member) refusals.Prospect { return m.prospect(call, now) }
	disputed := p.find(c.Disputed)
	waits := disputed == nil || prospect(disputed) == refusals.Refuses // the call is probably no mistake
	members = filter(members, func(m *member) bool {
		switch {
		case c.RefusedBy(m.id), disputed != nil && !m.standsInFor(disputed):
			return false
		case m.health.inferred:
			return prospect(m) != refusals.Refuses
		case m.health.refusal != modelapi.NoRefusal:
			return disputed == nil && m.health.cooldownLeft(now) == 0
		}
		return waits || m.up(now) && m.quotaReturn(call, now) <= maxSecondTryWait
	})
	if disputed == nil || len(members) == 0 { // without a dispute, every member gets its turn
		return members
	}
	members = filterOrAll(members, func(m *member) bool { return !m.health.inferred || prospect(m) == refusals.Unknown })
	compare := func(a, b *member) int { return refusals.Compare(&a.refusals, &b.refusals, call.Evidence(), now) }
	best := slices.MaxFunc(members, compare)
	return filter(members, func(m *member) bool { return compare(m, best) == 0 })
}

func (m *member) prospect(call *placement.Call, now time.Time) refusals.Prospect {
	return m.refusals.Prospect(call.Evidence(), now)
}

// awaitsEvidence reports whether a refused call waits to see how the trials of other calls end. It has one attempt left, and several
// members might serve it, but none is known to.
func (p *pool) awaitsEvidence(call *placement.Call, now time.Time) bool {
	if call == nil {
		return false
	}
	c := p.cases.Of(call.ID)
	inDispute := c != nil && c.Disputed != ""
	if !inDispute || now.Sub(c.RefusedAt) > maxSecondTryWait {
		return false
	}
	disputed, unknown, onTrial := p.find(c.Disputed), 0, false
	for _, m := range p.capable(call, now) {
		if disputed == nil || c.RefusedBy(m.id) {
			continue
		}
		if !m.standsInFor(disputed) || !m.up(now) {
			continue
		}
		switch m.prospect(call, now) {
		case refusals.Serves:
			return false
		case refusals.Unknown:
			unknown++
			if q := m.quotas.find(call, now); q != nil && q.trials > 0 {
				onTrial = true
			}
		}
	}
	return unknown > 1 && onTrial
}

// startTrial counts the lease's call as a trial if its member has had no call of that size. Trials matter only if a refused call has a
// choice of members. The caller holds Registry.mu.
func (l *lease) startTrial(now time.Time) {
	call := l.want.Call
	hasChoice := len(l.pool.members) > 2 && call.Comparable()
	if hasChoice && l.member.prospect(call, now) == refusals.Unknown {
		l.trial = true
		l.quota.trials++
	}
}

func (l *lease) endTrial() {
	if l.trial {
		l.trial = false
		l.quota.trials--
	}
}

// leavesRoom reports whether a call that waits passes over a member that could start the calls behind it.
func (p *pool) leavesRoom(call *placement.Call, candidates []*member, c *conditions) bool {
	return slices.ContainsFunc(p.members, func(m *member) bool {
		refuses := call.Comparable() && (m.refusals.Avoided(call.Evidence(), c.now) || p.cases.Of(call.ID).RefusedBy(m.id))
		avoided := refuses || m.users.Avoided(call.User, c.now)
		if !avoided || slices.Contains(candidates, m) {
			return false
		}
		return m.health.healthy() && m.room(c, true) > 0
	})
}

// accepted records that the member has begun a successful response, which confirms the refusals that the call has had. The caller holds
// Registry.mu.
func (l *lease) accepted(now time.Time) {
	call := l.want.Call
	if call.Size == 0 {
		return
	}
	if m := l.member; m.health.inferred {
		before := m.health
		m.health.succeed(now)
		l.registry.followHealth(l.want.Pool, m, before)
	}
	l.endTrial()
	l.member.refusals.Served(call.Evidence(), now)
	for _, id := range l.pool.cases.Close(call.ID).Refusers() {
		if m := l.pool.find(id); m != nil && m != l.member {
			before := m.health
			m.confirmRefusal(call, modelapi.Unexplained, now)
			l.registry.followHealth(l.want.Pool, m, before)
		}
	}
}

// confirmRefusal records that the member has refused a call that is no mistake, and marks it unhealthy if it serves nobody.
func (m *member) confirmRefusal(call *placement.Call, why modelapi.Refusal, now time.Time) {
	if m.refusals.Confirm(call.Evidence(), now) && !m.health.down() {
		m.health.infer(why, now)
	}
}

// compare records a refusal whose cause only another member can show, and reports whether the call moves on. The caller holds
// Registry.mu.
func (l *lease) compare(refusal modelapi.Refusal, out *dispatch.Outcome, now time.Time) (movesOn bool) {
	p, m, call := l.pool, l.member, l.want.Call
	own := m.prospect(call, now)
	if l.backend.APIKey == m.backend.APIKey { // else a reload has replaced the key meanwhile
		m.refusals.Refused(call.Evidence(), now)
		m.lastRefusal = modelapi.Summary(out.Status, out.Header, out.Body)
	}
	if out.Status == http.StatusPaymentRequired { // no mistake causes that
		m.confirmRefusal(call, modelapi.NoCredit, now)
	}
	c := p.cases.Add(call.ID, m.id, refusal == modelapi.Unexplained, now)
	if len(p.nextAfterRefusal(p.capable(call, now), call, now)) > 0 {
		return true
	}
	p.cases.Close(call.ID)
	for _, id := range c.Refusers() {
		if refuser := p.find(id); refuser != nil {
			refuser.refusals.Excuse(call.Evidence(), now)
			l.misleads = l.misleads || slices.Contains(l.want.Tried, id) && own < refuser.prospect(call, now)
		}
	}
	return false
}

// Misleads reports whether the refusal that ends a call says less about it than the previous member's refusal did.
func (l *lease) Misleads() bool { return l.misleads }
