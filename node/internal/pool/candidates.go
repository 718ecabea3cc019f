package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxRecheck is the longest time after which the queue asks again for a call that waits.
	maxRecheck = time.Second
	// A call spills on its third attempt, because a backend that keeps rejecting it would not start it in time either.
	attemptsBeforeSpill = 2

	never = time.Duration(math.MaxInt64)
)

// candidates returns the members that may serve a call, whatever their load. call is nil for a pool job. The caller must not change
// the result.
func (p *pool) candidates(call *placement.Call, now time.Time) []*member {
	if call == nil {
		return cheapest(filter(p.members, isLocal))
	}
	return p.withoutRefusers(p.withoutFailing(p.capable(call, now), call, now), call, now)
}

// capable returns the members that may have the object, the model and the endpoint of a call.
func (p *pool) capable(call *placement.Call, now time.Time) []*member {
	if holders := p.holders(call, now); holders != nil {
		return filterOrAll(holders, isActive)
	}
	members := withModel(p.reachable(call, now), call, now)
	if len(members) == 0 && call.MayCross { // the call gets the error of a region
		members = withModel(p.members, call, now)
	}
	members = filterOrAll(members, func(m *member) bool { return !m.refusesEndpoint(call, now) })
	members = issuers.Choose(&p.issuers, call.Object, members, call.Model != "")
	if call.Priority == job.PriorityLow || call.Spilled {
		members = withoutExpensive(members)
	}
	return p.withoutPaused(members, call, now)
}

// cheapest returns the members with the least spill_after.
func cheapest(members []*member) []*member {
	least := never
	for _, m := range members {
		least = min(least, m.backend.SpillAfter)
	}
	return filter(members, func(m *member) bool { return m.backend.SpillAfter == least })
}

// filter returns the members that pass a test. It copies them only if one fails.
func filter(members []*member, test func(*member) bool) []*member {
	fails := func(m *member) bool { return !test(m) }
	if !slices.ContainsFunc(members, fails) {
		return members
	}
	return slices.DeleteFunc(slices.Clone(members), fails)
}

// filterOrAll returns the members that pass the test, or all of them if none does. A call that every member has refused thus gets a
// member's own error.
func filterOrAll(members []*member, test func(*member) bool) []*member {
	if passed := filter(members, test); len(passed) > 0 {
		return passed
	}
	return members
}

// options are the members that a request can use at one moment.
type options struct {
	candidates []*member
	call       *placement.Call // nil for a job
	// steered is set if the candidates and sampled are the result of pool.steer.
	steered bool
	sampled *member
	// ready are the members that can start the request now, and of those the best by spill_after, distance and quota.
	ready []*member
	// If none is ready, awaitsSlot reports whether a member lacks only a slot, and recheck is when to look again without a change.
	awaitsSlot bool
	recheck    time.Duration

	// mayHold allows pick to hold a call for the prompt cache, and hold is then when to look again.
	mayHold bool
	hold    time.Duration
}

// rank orders the members that can start a call. The lowest is the best.
type rank struct {
	spillAfter time.Duration
	hopDelay   time.Duration // 0 for a local member
	overdraws  bool          // the call may exceed a limit on tokens
}

func (a rank) compare(b rank) int {
	order := cmp.Or(cmp.Compare(a.spillAfter, b.spillAfter), cmp.Compare(a.hopDelay, b.hopDelay))
	if order != 0 || a.overdraws == b.overdraws {
		return order
	}
	if a.overdraws {
		return 1
	}
	return -1
}

// options finds the members for a request. It narrows c.allDown to the request's candidates. overtakes is set for a call
// that is not first in line, and so may only spill.
func (p *pool) options(want worker.Choice, overtakes bool, c *conditions) options {
	o := options{candidates: p.candidates(want.Call, c.now), call: want.Call}
	if p.sticky && want.Call != nil {
		o.candidates = stickyCandidates(o.candidates, want, c.now)
	}
	c.allDown = allDown(o.candidates, c.now)
	if c.allDown && want.Call != nil {
		c.allDown = !keepWaiting(want.Call, o.candidates, c)
	}
	if preferred, sampled := p.steer(want, o.candidates, c.now); len(preferred) > 0 && !overtakes {
		steered := options{candidates: preferred, call: want.Call, steered: true, sampled: sampled}
		if p.findReady(&steered, want, false, c); len(steered.ready) > 0 {
			return steered
		}
	}
	p.findReady(&o, want, overtakes, c)
	return o
}

// findReady completes o from its candidates.
func (p *pool) findReady(o *options, want worker.Choice, overtakes bool, c *conditions) {
	usable := filter(o.candidates, func(m *member) bool { return !m.paused && !slices.Contains(want.Tried, m.id) })
	if overtakes {
		first := cheapest(o.candidates)
		usable = filter(usable, func(m *member) bool { return !slices.Contains(first, m) || p.replacesPaused(m) })
	}
	if len(usable) > 0 || !overtakes {
		o.recheck = maxRecheck
	}
	firstInLine := want.Tried == nil && !overtakes
	outwaited := firstInLine && o.outwaited(want.Call, c)
	awaitsEvidence := p.awaitsEvidence(want.Call, c.now)
	best := rank{spillAfter: never}
	for _, m := range usable {
		wait, overdraft := m.quotaWait(want.Call, c.now)
		if outwaited {
			wait = 0
		}
		limitWait := m.limitWait(want.Call, c.now)
		if want.Call != nil {
			wait = max(wait, limitWait)
		}
		spillWait := o.spillWait(m, want.Call, c.now)
		switch r := (rank{m.backend.SpillAfter, o.hopDelay(m, c), overdraft > 0}); {
		case spillWait > 0:
			o.recheck = min(o.recheck, spillWait)
		case wait > 0:
			if !overtakes { // the head of the queue gets the quota first
				o.recheck = min(o.recheck, wait)
			}
		case limitWait > minSendWait: // only a pool job
			o.awaitsSlot = true
		case awaitsEvidence, p.awaitsList(m, want.Call, c.now):
			o.awaitsSlot = o.awaitsSlot || !m.health.down()
		case r.hopDelay == never, m.noRoomForSpill(want.Call, c): // skip this member
		case isLocal(m) && !m.hasRoomFor(want, c):
			o.awaitsSlot = o.awaitsSlot || m.takesRequests(c)
		case !m.hostHasRoom(want.Call, c.now):
			o.awaitsSlot = true
		case r.compare(best) < 0:
			best, o.ready = r, append(p.ready[:0], m)
		case r == best:
			o.ready = append(o.ready, m)
		}
	}
	if cap(o.ready) > cap(p.ready) {
		p.ready = o.ready
	}
}

// outwaited reports whether the client of a call would give up before any member has quota for it. Such a call is sent at once, as
// it is at a single target.
func (o *options) outwaited(call *placement.Call, c *conditions) bool {
	if call == nil {
		return false
	}
	soonest := never
	for _, m := range o.candidates {
		wait, _ := m.quotaWait(call, c.now)
		if !m.health.down() && o.hopDelay(m, c) != never {
			soonest = min(soonest, wait)
		}
	}
	return soonest != never && call.Demand.Outwaited(soonest, c.now)
}

// spillWait returns how long a call must wait before it may spill to a member. It may as soon as it is clear that no cheaper member
// starts it within the member's spill_after: they are down, their quota returns too late, or the time is over.
func (o *options) spillWait(to *member, call *placement.Call, now time.Time) time.Duration {
	after := to.backend.SpillAfter
	exempt := call == nil || call.Attempts >= attemptsBeforeSpill
	if after == 0 || exempt {
		return 0
	}
	left := after - now.Sub(call.Arrived) + call.Prompt.HeldFor(now)
	for _, m := range o.candidates {
		knownDown := m.health.down() && !m.discovery.pending(now)
		if m.backend.SpillAfter >= after || knownDown {
			continue
		}
		wait, _ := m.quotaWait(call, now)
		if max(wait, m.limitWait(call, now), m.pausedUntil.Sub(now)) < left {
			return left
		}
	}
	return 0
}

// noRoomForSpill reports whether a call has spilled from another region, and the member has no spare slot for it.
func (m *member) noRoomForSpill(call *placement.Call, c *conditions) bool {
	spilled := call != nil && call.Spilled
	return spilled && call.NeedsSlot() && m.spare(c) == 0
}

// hasRoomFor reports whether a local member can take a request now.
func (m *member) hasRoomFor(want worker.Choice, c *conditions) bool {
	if !want.Call.NeedsSlot() {
		return m.takesRequests(c)
	}
	breaker := c.bounded || want.Affinity != 0
	if want.Call != nil && want.Call.AtLimit != nil {
		return m.hasRoomForPlain(want.Call.AtLimit, c, breaker)
	}
	if m.adaptive(c.share) { // the limit of plain calls does not apply
		return m.roomWithin(min(m.ownSlots(c.share), m.slots.auto.Shared()), c, breaker) > 0
	}
	return m.room(c, breaker) > 0
}

// takesRequests reports whether the member gets a request once it has a free slot.
func (m *member) takesRequests(c *conditions) bool {
	healthAllows := c.allDown || !m.health.down()
	return m.weight(c.now) > 0 && healthAllows
}
