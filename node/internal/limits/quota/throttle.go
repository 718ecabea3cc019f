package quota

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

const (
	// throttleMemory is how long a throttle outlasts the last call that was rejected or delayed. It exceeds two maxProbeGap, so
	// that a throttle cannot end between two probes.
	throttleMemory = 5 * time.Second
	// tripRun is the number of consecutive rejections that show that the target rejects a key and not just single calls. If it
	// rejects one call in ten at random, one in a thousand starts such a run.
	tripRun = 3
	// One rejection is enough among the first probationCalls after a pause. The number is a judgement.
	probationCalls = 16
	// The bounds of a pause after a rejection that states no wait. A stated wait above maxProbeGap indicates a fixed window: a
	// bucket of 30 calls a minute or more has room again within that time. minProbeGap is a judgement.
	minProbeGap, maxProbeGap = 100 * time.Millisecond, 2 * time.Second
	// After a pause, a key sends one call per interval, and one more for each rampCalls that it has sent. The calls that are on
	// their way when the next rejection arrives are then at most a quarter of the accepted ones. minInterval is ratemath.Slack, the
	// lateness that the node expects of a timer.
	rampCalls, minInterval = 4, 10 * time.Millisecond
	// A window predicts the next ones only if it has this length and this many accepted calls. Both are judgements, set well below
	// the simulated windows of a minute with 50 calls.
	minWindow, minWindowCalls = 10 * time.Second, 5
)

// throttle pauses an API key while the target rejects the calls of its waiting clients, and then speeds up within a few round
// trips. A sporadic rejection delays only its own call, and the throttle ends with the backlog, so that it never delays a later
// burst that might fit.
type throttle struct {
	limitedAt time.Time // when a call was last rejected or delayed

	trippedAt    time.Time // zero unless the key is paused or ramps up
	until        time.Time // the end of the pause
	stated       bool      // the target has stated the pause
	gap          time.Duration
	size         float64 // the tokens of the call that caused the pause
	interval     time.Duration
	measuredFrom time.Time // the end of the pause that followed the latest accepted calls

	resumedAt, sentAt time.Time // the first and the latest dispatch after the pause
	accepted          float64   // dispatches after the pause, less the rejected ones
	whole             bool      // resumedAt followed a stated pause, so accepted is what one window holds

	firstUntil time.Time // the end of the first pause
	passed     float64   // like accepted, but since firstUntil
}

// limitedWithin reports whether the target has limited the key in the time d before now.
func (o *throttle) limitedWithin(d time.Duration, now time.Time) bool {
	return now.Before(ratemath.Later(o.limitedAt, o.until).Add(d))
}

func (o *throttle) active(now time.Time) bool {
	return !o.trippedAt.IsZero() && o.limitedWithin(throttleMemory, now)
}

// wait returns how long a call of the given number of tokens must wait. A much smaller call than the rejected one may still fit.
func (o *throttle) wait(size float64, now time.Time) time.Duration {
	if !o.active(now) || size < o.size/2 {
		return 0
	}
	next := o.sentAt.Add(ratemath.Seconds(o.interval.Seconds() / (1 + max(o.accepted, 0)/rampCalls)))
	return max(ratemath.Later(o.until, next).Sub(now), 0)
}

// take counts a dispatch.
func (o *throttle) take(now time.Time) {
	switch {
	case !o.active(now):
		*o = throttle{limitedAt: o.limitedAt}
	case now.Before(o.until): // a call that was exempt from the pause
	case !o.resumedAt.After(o.trippedAt):
		o.resumedAt, o.sentAt, o.accepted, o.whole = now, now, 1, o.stated
		o.passed++
	default:
		o.sentAt = now
		o.accepted++
		o.passed++
	}
}

// succeeded ends a pause that the success disproves. The end of any call also ends a pause of the node's own choice, because the
// target may limit concurrency.
func (o *throttle) succeeded(t *Ticket, now time.Time) {
	if now.Before(o.until) && (!o.stated || t.at.After(o.trippedAt) && t.size() >= o.size/2) {
		o.until, o.stated = now, false
	}
}

// rejected counts a rejection, and pauses the key if it is not sporadic.
func (o *throttle) rejected(t *Ticket, wait ratelimit.Wait, sporadic bool, now time.Time) {
	if !o.active(now) {
		*o = throttle{}
	}
	active := !o.trippedAt.IsZero()
	o.limitedAt = now
	if active && !t.at.Before(o.resumedAt) && !t.at.After(o.sentAt) {
		o.accepted--
		o.passed--
	}
	if active && !t.at.After(o.trippedAt) { // the call was on its way when the key paused
		return
	}
	onProbation := o.resumedAt.After(o.trippedAt) && o.accepted < probationCalls
	if sporadic && !onProbation {
		return
	}
	o.trip(t, wait, now)
}

// trip pauses the key. A window is used again as fast as rejections can return. A bucket, whose waits are short, starts at twice
// the rate that it has just accepted.
func (o *throttle) trip(t *Ticket, wait ratelimit.Wait, now time.Time) {
	if o.trippedAt.IsZero() {
		o.measuredFrom = now
	}
	o.gap *= 2
	if o.accepted > 0 {
		o.interval = min(ratemath.Seconds(now.Add(wait.Wait).Sub(o.measuredFrom).Seconds()/o.accepted/2), maxProbeGap)
		o.gap, o.measuredFrom = o.interval, now.Add(wait.Wait)
	}
	if wait.Wait > maxProbeGap && o.accepted != 1 {
		o.interval = 0
	}
	o.interval = max(o.interval, min(now.Sub(t.at)*3/2, maxProbeGap), minInterval)
	o.gap = min(max(o.gap, minProbeGap), maxProbeGap)
	pause := o.gap
	if wait.OK {
		pause = wait.Wait
	}
	o.trippedAt, o.until = now, now.Add(pause)
	o.stated, o.size = wait.OK, t.size()
	if o.firstUntil.IsZero() {
		o.firstUntil = o.until
	}
}

// drainTime returns the least time until a call starts that has the given number of calls ahead of it.
func (o *throttle) drainTime(size, ahead float64, now time.Time) time.Duration {
	if !o.active(now) || size < o.size/2 || !now.Before(o.until) {
		return 0
	}
	pause, window := o.until.Sub(now), o.until.Sub(o.resumedAt)
	sawWholeWindow := o.whole && o.stated
	if !sawWholeWindow || pause < minWindow/2 || window < minWindow || o.accepted < minWindowCalls {
		return pause
	}
	return ratemath.Add(pause, ratemath.Seconds(math.Floor(ahead/o.accepted)*window.Seconds()))
}
