package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Flow is one tenant's fair-queueing state at a target. It belongs to at most one Share or Target, and must not be copied while
// it does.
type Flow[T any] struct {
	// Lane is the caller's tenant queue that the flow represents.
	Lane T
	// Weight is the flow's share of the target relative to other flows; 0 means 1.
	Weight float64
	// Waits records what delays this flow alone. A dispatch ends the latest reason.
	Waits waitreason.Log
	// Background marks work that no client waits for, and that must leave room at the target. Set it before the first Add.
	Background bool
	// Slotless marks messages that start no work. They obey the rate limit, but use no concurrency slot. Set it before the first Add.
	Slotless bool
	// PlainJobs marks work to which Settings.Jobs applies. Set it before the first Add.
	PlainJobs bool

	held       bool    // the flow is in Share.held
	waiting    bool    // the flow is in Share.waiting or Share.newcomers
	deferred   bool    // the flow is in newcomerQueue.deferred
	delayed    bool    // the flow has work but is throttled, so it is in Target.timers
	dispatches uint8   // of the tenant, up to regularAfter
	timerIndex int32   // 1-based index in Target.timers; 0 if absent
	inFlight   int32   // dispatches in flight that Target.Start began
	abandoned  int32   // those of them whose client has gone
	limit      int32   // on inFlight; 0 means none. See Target.LimitFlow.
	tenant     uint64  // 0 without Target.Introduce
	finish     float64 // virtual finish time of the last dispatch; for a waiting flow, the start of its next
	wakeAt     time.Time
	prev, next *Flow[T]
	sibling    *Flow[T] // the next flow in the ring of those that have one share; nil if there are none

	newcomer *newcomer // nil once the tenant is known
	throttle flowThrottle
	limits   *learnedLimits // nil unless the target has slow start or has sent this tenant a hint
	latency  movingAverage
	meter    *flowMeter[T] // nil unless the target is metered
}

func (f *Flow[T]) weight() float64 {
	if f.Weight > 0 {
		return f.Weight
	}
	return 1
}

// InFlight returns the number of the flow's dispatches that have started and are not done.
func (f *Flow[T]) InFlight() int { return int(f.inFlight) }

// OwnRate returns the rate, in dispatches per second, to which its own failures, hints or slow start limit the flow. It
// returns 0 if only the target's rate limit applies.
func (f *Flow[T]) OwnRate() float64 { return f.throttle.rate() }

// Slowed reports whether the flow has a rate of its own or is paused.
func (f *Flow[T]) Slowed(now time.Time) bool { return f.throttle.slowed(now) }

// CoolsUntil returns the end of the pause that the target requested for this flow with Retry-After. It is zero if there is
// none.
func (f *Flow[T]) CoolsUntil() time.Time { return f.throttle.until }

// Refund lets the flow's next dispatch start as if its latest had not been made.
func (f *Flow[T]) Refund() { f.throttle.undo() }

// flowThrottle slows down one flow after its own failures, without affecting other flows.
type flowThrottle struct {
	rps     float64         // 0 if the flow is not throttled
	ceiling float64         // the rate of Flow.limits, or 0
	starts  ratemath.Bucket // records only the latest dispatch while there is no rate
	until   time.Time       // end of the Retry-After pause

	failing float64   // moving average of the fraction of attempts with an isolated failure
	cutAt   time.Time // when rps was last halved
	// threshold is the rate after the first cut since the last success. Like TCP's slow start threshold, it is the rate to which the
	// flow returns quickly after a run of failures.
	threshold    float64
	inFailureRun bool // there was no success since the last cut
}

// rate returns the lower of rps and ceiling, or 0 if there is neither.
func (o *flowThrottle) rate() float64 {
	if o.rps == 0 || o.ceiling == 0 {
		return max(o.rps, o.ceiling)
	}
	return min(o.rps, o.ceiling)
}

// advance must be called before the rate changes.
func (o *flowThrottle) advance(now time.Time) {
	if rate := o.rate(); rate > 0 {
		o.starts.Advance(rate, now)
	}
}

// slowed reports whether the flow has a reduced rate or is paused by a Retry-After.
func (o *flowThrottle) slowed(now time.Time) bool { return o.rate() > 0 || o.until.After(now) }

// wait returns how long the throttle delays the flow's next dispatch, and why.
func (o *flowThrottle) wait(now time.Time) Wait {
	if cools := o.until.Sub(now); cools > 0 {
		return Wait{cools, WaitRetryAfter}
	}
	if rate := o.rate(); rate > 0 {
		if d := o.starts.Wait(rate, now); d > 0 {
			return Wait{d, WaitRate}
		}
	}
	return Wait{}
}

// take counts a dispatch. An unthrottled flow records only its latest dispatch, from which the first throttled interval is
// measured.
func (o *flowThrottle) take(now time.Time) {
	if o.rate() == 0 {
		o.starts = ratemath.Bucket{Level: 1, Updated: now}
		return
	}
	o.starts.Take(o.rate(), now)
}

// undo reverts the latest take.
func (o *flowThrottle) undo() { o.starts.Level = max(o.starts.Level-1, 0) }

// failingWindow is roughly the number of attempts that flowThrottle.failing averages over. It takes 11 consecutive isolated
// failures to push the average above one half.
const failingWindow = 16

// learn adjusts the flow's rate to the outcome of an attempt that began at started. rate is the target's present rate, and
// configured its ceiling.
func (o *flowThrottle) learn(s *Signal, rate, configured float64, started, now time.Time) {
	if o.advance(now); o.rate() > 0 {
		rate = min(rate, o.rate())
	}
	_, hinted := s.rate()
	switch {
	case s.throttledAlone():
		return
	case s.succeeded():
		o.failing -= o.failing / failingWindow
		o.rps, o.inFailureRun = max(o.rps*rateIncrease, min(2*o.rps, o.threshold)), false
	// Attempts that were in flight at the last cut were sent at the old rate, so their failures do not count again.
	case s.Failed && o.shouldSlow(s) && !hinted && !started.Before(o.cutAt):
		o.rps, o.cutAt = max(rate/2, MinRPS), now
		if !o.inFailureRun {
			o.threshold, o.inFailureRun = o.rps, true
		}
	}
	if o.rps >= configured {
		o.rps = 0
	}
	if s.Throttled && s.RetryAfter.OK {
		o.until = ratemath.Later(o.until, now.Add(s.RetryAfter.Wait))
	}
}

// shouldSlow counts a failure and reports whether it should slow the flow down: it signals overload, or most jobs fail.
func (o *flowThrottle) shouldSlow(s *Signal) bool {
	if !s.Isolated || s.Unreachable {
		return true
	}
	if s.Repeated {
		return false
	}
	o.failing += (1 - o.failing) / failingWindow
	if o.failing <= 0.5 {
		return false
	}
	o.failing /= 2 // A run of bad jobs must not halve the rate with each one: the next cut takes 7 more failures.
	return true
}

// movingAverage is an exponentially weighted average of dispatch durations, smoothed like round-trip times in RFC 6298.
type movingAverage time.Duration

func (m *movingAverage) add(d time.Duration) {
	if *m == 0 {
		*m = movingAverage(d)
		return
	}
	*m += (movingAverage(d) - *m) / 8
}
