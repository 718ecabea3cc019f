package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
)

const (
	// minRate keeps a pool of failing members sending, so that the members can recover or be evicted.
	minRate = 0.5
	// minSendWait is how long an attempt may always wait for the rate limiter of its member.
	minSendWait = time.Second
	// boundedSendWait replaces it if members have concurrency limits, because a slot of another member may be free sooner. One attempt
	// may still wait for each member.
	boundedSendWait = 100 * time.Millisecond
)

// conditions is what applies to all members of a pool at one moment.
type conditions struct {
	share targets.PoolShare
	now   time.Time
	rate  float64 // pool.rate
	// maxWait is how long an attempt may wait for a member's rate limiter. Members with long and unequal intervals are all busy only
	// if about one attempt waits for each.
	maxWait time.Duration
	bounded bool // a member is static or has a concurrency limit
	// allDown is set if no member is better than another. All then get requests, so that clients see the error soon.
	allDown bool
}

func (p *pool) conditions(share targets.PoolShare, now time.Time) conditions {
	c := conditions{share: share, now: now, rate: p.rate(now), maxWait: minSendWait}
	for _, m := range p.members {
		c.bounded = c.bounded || m.static || m.maxConcurrent(share) != unlimited || m.sender.Limiter() != nil
	}
	c.allDown = allDown(p.members, now)
	if c.rate > 0 {
		c.maxWait = max(c.maxWait, seconds(float64(len(p.members)*share.Nodes)/c.rate))
	}
	return c
}

func allDown(members []*member, now time.Time) bool {
	return !slices.ContainsFunc(members, func(m *member) bool { return m.up(now) })
}

// up reports whether the member is neither down nor paused.
func (m *member) up(now time.Time) bool { return !m.health.down() && m.weight(now) > 0 }

// rate returns the sum of the members' weights. It raises a small sum to minRate, unless a member allows less than that.
func (p *pool) rate(now time.Time) float64 {
	sum, floor := 0.0, minRate
	for _, m := range p.members {
		if w := m.weight(now); w > 0 {
			sum, floor = sum+w, min(floor, m.allowed())
		}
	}
	if sum == 0 {
		return 0
	}
	return max(sum, floor)
}

// room returns the number of requests that the member can take now. With breaker, its health counts.
func (m *member) room(c *conditions, breaker bool) int {
	return m.roomWithin(m.maxConcurrent(c.share), c, breaker)
}

// roomWithin is room under the given concurrency limit.
func (m *member) roomWithin(limit int, c *conditions, breaker bool) int {
	wait, interval, maxWait := m.wait(c.share, c.now), m.sendInterval(c.share), c.maxWait
	if c.bounded {
		maxWait = min(maxWait, max(interval, boundedSendWait))
	}
	if m.weight(c.now) == 0 || wait > maxWait {
		return 0
	}
	free := max(limit-m.slots.inFlight, 0)
	if interval > 0 {
		free = int(min(int64(free), 1+int64((maxWait-wait)/interval)))
	}
	switch h := &m.health; {
	case !breaker || h.healthy() || c.allDown:
		return free
	case h.probing || h.cooldownLeft(c.now) > 0 || m.awaitsProbe():
		return 0
	}
	return min(free, 1)
}

// capacity returns the limits for the job queue. The queue issues a permit only for a slot that a member has free.
func (p *pool) capacity(share targets.PoolShare, now time.Time) targets.PoolCapacity {
	c := p.conditions(share, now)
	total := targets.PoolCapacity{RPS: c.rate, Listed: slices.ContainsFunc(p.members, func(m *member) bool { return m.static })}
	total.Paused = allPaused(p.members)
	if !c.bounded {
		return total
	}
	// A member that is down may be the only one for a call. The queue finds that out when it reserves a member.
	c.allDown = c.allDown || total.Listed
	own, usable, usual := share.WithLent(), p.inFlight, 0
	for _, m := range p.members {
		usable += min(m.room(&c, true), m.hostRoom())
		total.Automatic = total.Automatic || m.adaptive(share)
		total.ByKind = total.ByKind || m.adaptive(share) && m.slots.auto.OnlyPlain() && m.roomWithin(m.ownSlots(share), &c, true) > 0
		if n := min(m.maxConcurrent(own), m.hostSlots()); n != unlimited && !m.out() {
			usual += n
			total.Rising = total.Rising || n < min(m.ownSlots(own), m.hostSlots()) && m.slots.auto.Rising()
		}
	}
	total.MaxConcurrent = max(usable, usual, 1)
	total.Unavailable = total.MaxConcurrent - usable
	return total
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
