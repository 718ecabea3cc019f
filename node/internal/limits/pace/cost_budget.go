package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

const (
	// maxCostDebt is the longest that a cost budget delays the next dispatch. Without it, one mistaken cost could stop a target
	// for years.
	maxCostDebt = time.Hour
	// maxDirectDebt is the longest that direct attempts, which the budget does not limit, delay the next dispatch.
	maxDirectDebt = time.Minute
	// sendSlack is how much earlier than the cost budget allows a request may be sent, because the request before it stalled.
	sendSlack = 250 * time.Millisecond
)

// costBucket is a leaky bucket of cost. A dispatch may start when the cost of the earlier ones has drained, whatever its own
// cost. No job is therefore too large to run, and unused time earns no burst. All rates are in cost per second.
type costBucket struct {
	level   float64 // negative only after a refund
	updated time.Time
}

func (b *costBucket) levelAt(rate float64, now time.Time) float64 {
	if b.level <= 0 {
		return b.level
	}
	return max(b.level-max(now.Sub(b.updated), 0).Seconds()*rate, 0)
}

// wait returns the time until the bucket holds at most slack's worth of cost.
func (b *costBucket) wait(rate float64, slack time.Duration, now time.Time) time.Duration {
	if rate == 0 {
		return 0
	}
	over := b.levelAt(rate, now)/rate - slack.Seconds()
	if over <= ratemath.Epsilon {
		return 0
	}
	return ratemath.Seconds(over)
}

// add charges a cost, but not beyond a wait of most. It returns the amount charged.
func (b *costBucket) add(cost, rate float64, most time.Duration, now time.Time) float64 {
	level := b.levelAt(rate, now)
	cost = max(min(cost, most.Seconds()*rate-level), 0)
	b.level, b.updated = level+cost, now
	return cost
}

// refund returns part of what was charged. The estimate may have drained already, so a refund can leave a credit. The credit
// is limited to the refund itself or one second of the budget, whichever is more.
func (b *costBucket) refund(cost, rate float64, now time.Time) {
	level := b.levelAt(rate, now)
	b.level, b.updated = min(level, max(level-cost, -max(cost, rate))), now
}

// correct replaces what was charged for a dispatch with its real cost.
func (b *costBucket) correct(c *booking, actual, rate float64, now time.Time) {
	if actual < c.charged {
		b.refund(c.charged-actual, rate, now)
		return
	}
	b.add(actual-c.charged, rate, c.maxDebt, now)
}

// booking is what one dispatch has added to a costBucket.
type booking struct {
	charged float64
	maxDebt time.Duration
}

// book charges the estimated cost of a dispatch.
func (b *costBucket) book(cost, rate float64, maxDebt time.Duration, now time.Time) booking {
	return booking{b.add(cost, rate, maxDebt, now), maxDebt}
}
