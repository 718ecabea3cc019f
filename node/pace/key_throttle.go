package pace

import (
	"math"
	"time"
)

const (
	// throttleMemory is how long a keyThrottle outlasts the last call that was rejected or delayed. It exceeds 1/MinRPS.
	throttleMemory = 5 * time.Second
	// A throttled key's rate is capped at a multiple of the average rate that the target has accepted. A wait above
	// maxBucketWait indicates a fixed window, which the key uses in a twentieth of its length.
	bucketFactor, windowFactor = 2, 20
	maxBucketWait              = 2 * time.Second
	// Rejections that state no wait are sporadic unless they are this share of the calls. The first slowdown also takes more
	// of them than one bad call gets.
	minRejections, minRejectedShare = 5, 0.25
	// A period predicts the next ones only if it has this length and this many accepted calls.
	minWindow, minWindowCalls = 10 * time.Second, 5
)

// keyThrottle slows an API key down after the target has rejected the call of a waiting client. It is a flowThrottle that
// starts from the measured rate and ends with the backlog, so that it never delays a later burst that might fit.
//
// It measures in periods. A period ends with a rejection and the wait that the rejection states.
type keyThrottle struct {
	flowThrottle
	limitedAt time.Time // when a call was last rejected or delayed

	period, previous throttlePeriod
}

type throttlePeriod struct {
	from, to time.Time // to is zero until the period ends
	accepted float64   // dispatches that were not rejected
	rejected float64
	window   bool // the period ended with a wait above maxBucketWait
	whole    bool // the period began at the end of a stated wait
}

func (p *throttlePeriod) length() time.Duration { return max(p.to.Sub(p.from), time.Second) }

// limitedWithin reports whether the target has limited the key in the time d before now.
func (o *keyThrottle) limitedWithin(d time.Duration, now time.Time) bool {
	return now.Before(laterOf(o.limitedAt, o.until).Add(d))
}

func (o *keyThrottle) wait(now time.Time) time.Duration {
	if !o.limitedWithin(throttleMemory, now) {
		return 0
	}
	return o.flowThrottle.wait(now).For
}

// take counts a dispatch.
func (o *keyThrottle) take(now time.Time) {
	switch p := &o.period; {
	case !o.limitedWithin(throttleMemory, now) && (!p.to.IsZero() || o.rps > 0 || now.Sub(p.from) > time.Minute):
		*o = keyThrottle{limitedAt: o.limitedAt, period: throttlePeriod{from: now}}
	case !p.to.IsZero():
		if p.accepted > 0 {
			o.previous = *p
		}
		*p = throttlePeriod{from: now, whole: p.to.Equal(o.until)}
	}
	o.period.accepted++
	o.flowThrottle.take(now)
}

// unsent reverts the count of a dispatch that the target has not accepted.
func (o *keyThrottle) unsent(started time.Time) {
	if !started.Before(o.period.from) {
		o.period.accepted--
	}
}

// succeeded raises the rate after a success.
func (o *keyThrottle) succeeded(s *Signal, started, now time.Time) {
	o.learn(s, math.Inf(1), math.Inf(1), started, now)
	if o.period.accepted <= o.previous.accepted {
		o.rps = min(o.rps, o.maxRate())
	}
}

// rejected pauses the key for the stated wait. It also lowers the rate, unless a reported quota explains the rejection and
// so sets the pace.
func (o *keyThrottle) rejected(s Signal, explained bool, started, now time.Time) {
	if s.RetryAfter.OK {
		o.until = laterOf(o.until, now.Add(s.RetryAfter.Wait))
	}
	p := &o.period
	if started.Before(p.from) {
		return
	}
	p.accepted--
	p.rejected++
	if !s.RetryAfter.OK && (p.rejected < minRejectedShare*(p.accepted+p.rejected) || o.rps == 0 && p.rejected < minRejections) {
		return
	}
	p.to, p.window = laterOf(now, o.until), p.window || s.RetryAfter.Wait > maxBucketWait
	if !explained {
		o.learn(&s, o.maxRate(), math.Inf(1), started, now)
	}
}

// measured returns the latest period that has ended and in which the target accepted calls.
func (o *keyThrottle) measured() *throttlePeriod {
	if !o.period.to.IsZero() && o.period.accepted > 0 {
		return &o.period
	}
	return &o.previous
}

func (o *keyThrottle) maxRate() float64 {
	p, factor := o.measured(), bucketFactor
	if p.window {
		factor = windowFactor
	}
	return max(float64(factor)*max(p.accepted, 1)/p.length().Seconds(), MinRPS)
}

// drainTime returns the least time until a call starts that has the given number of calls ahead of it.
func (o *keyThrottle) drainTime(ahead float64, now time.Time) time.Duration {
	pause, p := max(o.until.Sub(now), 0), o.measured()
	if !o.limitedWithin(throttleMemory, now) || !p.whole || !p.window || p.length() < minWindow || p.accepted < minWindowCalls {
		return pause
	}
	return saturatingAdd(pause, seconds(math.Floor(ahead/p.accepted)*p.length().Seconds()))
}
