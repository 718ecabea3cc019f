package quota

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Configured enforces the rpm and the tpm of one backend, for all its API keys and models. The zero Configured limits nothing.
//
// A call starts when the earlier ones are paid for, whatever its own size, and idle time earns almost no burst. The limits therefore
// also hold in the minute of a restart. Unlike a reported limit, they never let a call through for the backend to decide.
type Configured struct {
	limits []reportedLimit // token buckets that may be overdrawn
}

// Set changes the limits, and keeps what has been used of them. 0 means no limit.
func (c *Configured) Set(rpm, tpm float64, now time.Time) {
	before := c.limits
	c.limits = nil
	for _, q := range []reportedLimit{
		{name: "rpm", unit: ratelimit.Requests, refill: rpm / 60},
		{name: "tpm", unit: ratelimit.Tokens, refill: tpm / 60},
	} {
		q.limit, q.updatedAt = q.refill*ratemath.Slack.Seconds(), now
		for _, old := range before {
			if old.unit == q.unit {
				q.left = old.at(now).left
			}
		}
		if q.refill > 0 {
			c.limits = append(c.limits, q)
		}
	}
}

// Wait returns the time until a request with the given amounts may start.
func (c *Configured) Wait(a *Amounts, now time.Time) (wait time.Duration) {
	for i := range c.limits {
		if q := &c.limits[i]; a[q.unit] > 0 {
			wait = max(wait, q.overdrawnFor(now))
		}
	}
	return wait
}

func (q reportedLimit) overdrawnFor(now time.Time) time.Duration {
	if q = q.at(now); q.left < -ratemath.Epsilon {
		return q.timeToRefill(0)
	}
	return 0
}

// Charge counts an amount of requests or tokens. A negative amount refunds an estimate. That estimate may be paid for already, so the
// bucket then grows to hold the refund.
func (c *Configured) Charge(unit ratelimit.Unit, amount float64, now time.Time) {
	for i := range c.limits {
		if q := &c.limits[i]; q.unit == unit {
			q.take(amount, now)
			q.left = min(q.left, max(q.limit, q.refill, -amount))
			q.limit = max(q.left, q.refill*ratemath.Slack.Seconds())
		}
	}
}

// DrainTime is State.DrainTime. As a lower bound it counts only the tokens of prompts, because the rest may be refunded.
func (c *Configured) DrainTime(a *Amounts, ahead float64, now time.Time) (drain time.Duration) {
	for i := range c.limits {
		q := &c.limits[i]
		each, first := 1.0, q.overdrawnFor(now)
		if q.unit == ratelimit.Tokens {
			each, first = a[ratelimit.InputTokens], min(first, time.Second)
		}
		if each > 0 {
			drain = max(drain, ratemath.After(first, ahead*each, q.refill))
		}
	}
	return drain
}

// Bottleneck returns b, or the limit that delays a backlog longer than b does. total is the sum of the jobs' demands.
func (c *Configured) Bottleneck(b Bottleneck, total *Amounts, now time.Time) Bottleneck {
	jobs := total[ratelimit.Requests]
	for i := range c.limits {
		if q := &c.limits[i]; total[q.unit] > 0 {
			rps, first := q.refill*jobs/total[q.unit], q.overdrawnFor(now)
			view := View{Unit: unitNames[q.unit], Source: q.name, Limit: math.Round(q.refill*60e3) / 1e3, ResetAt: now.Add(first)}
			b.consider(Bottleneck{ByReportedLimit, rps, ratemath.After(first, jobs-1, rps), view})
		}
	}
	return b
}
