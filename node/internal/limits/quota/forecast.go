package quota

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// DrainTime estimates the time until a request starts that has the given number of requests like it ahead of it. For a waiting
// client it is the least time, because the node rejects a call whose wait is too long.
func (s *State) DrainTime(d *Demand, ahead float64, r Ramp, now time.Time) time.Duration {
	if d.Outwaited(s.statedWait(d, now), now) {
		return 0
	}
	drain := s.throttleOf(d, now).drainTime(d.size(), ahead, now)
	if rate := s.ramp.rate(r); rate > 0 && !d.ClientWaits {
		drain = max(drain, s.ramp.drainTime(rate, ahead, now))
	}
	for i := range s.limits {
		if q := &s.limits[i]; s.enforces(q, d, now) {
			drain = max(drain, q.drainTime((ahead+1)*min(d.Amounts[q.unit], q.limit), now))
		}
	}
	return drain
}

// View is the current state of a reported limit. It converts to pace.QuotaView, which describes the fields.
type View struct {
	Unit, Source     string
	Limit, Remaining float64
	ResetAt          time.Time
}

var unitNames = [ratelimit.Units]string{
	ratelimit.Requests: "requests", ratelimit.ReservedTokens: "tokens", ratelimit.Tokens: "tokens",
	ratelimit.InputTokens: "input_tokens", ratelimit.OutputTokens: "output_tokens",
}

// Views returns the limits that the target has reported.
func (s *State) Views(now time.Time) (views []View) {
	for _, q := range s.limits {
		views = append(views, q.view(now))
	}
	return views
}

func (q reportedLimit) view(now time.Time) View {
	q = q.at(now)
	return View{unitNames[q.unit], q.name, q.limit, math.Floor(max(q.left+ratemath.Epsilon, 0)), q.resetAt}
}

// Cause is the part of a State that delays a backlog. The zero Cause means that none does.
type Cause uint8

// The causes of a Bottleneck.
const (
	ByReportedLimit Cause = iota + 1
	ByThrottle
	ByRamp
)

// Bottleneck is what delays a backlog the longest.
type Bottleneck struct {
	Cause Cause
	RPS   float64       // the rate in the long run, or 0 if it is not known yet
	Drain time.Duration // the time until the last job starts
	Limit View          // set for ByReportedLimit
}

// consider replaces b if other delays the backlog longer.
func (b *Bottleneck) consider(other Bottleneck) {
	if other.Drain > b.Drain {
		*b = other
	}
}

// Bottleneck returns what delays a backlog the longest. total is the sum of the jobs' demands.
func (s *State) Bottleneck(total *Demand, r Ramp, now time.Time) (b Bottleneck) {
	jobs := total.Amounts[ratelimit.Requests]
	for i := range s.limits {
		q := &s.limits[i]
		need := min(total.Amounts[q.unit], jobs*q.limit)
		if need == 0 || !s.enforces(q, total, now) {
			continue
		}
		perSecond := q.refill
		if perSecond == 0 {
			perSecond = q.limit / max(q.window, resetPrecision).Seconds()
		}
		b.consider(Bottleneck{ByReportedLimit, perSecond * jobs / need, q.drainTime(need, now), q.view(now)})
	}
	slowdown := s.throttle.bottleneck(jobs, now)
	if b.Drain > 0 { // the rejections are probably the reported limit's, whose numbers are more exact than a measured rate
		slowdown.Drain = s.throttle.drainTime(s.throttle.size, 0, now)
	}
	b.consider(slowdown)
	if rate := s.ramp.rate(r); rate > 0 && !total.ClientWaits {
		b.consider(Bottleneck{Cause: ByRamp, RPS: rate, Drain: s.ramp.drainTime(rate, jobs-1, now)})
	}
	return b
}

// bottleneck extrapolates from the calls that the target has accepted since the key's first pause.
func (o *throttle) bottleneck(jobs float64, now time.Time) Bottleneck {
	if !o.active(now) {
		return Bottleneck{}
	}
	b := Bottleneck{Cause: ByThrottle, Drain: max(o.until.Sub(now), 0)}
	window := o.until.Sub(o.resumedAt)
	measured := ratemath.Later(o.until, now).Sub(o.firstUntil)
	switch {
	case o.whole && o.stated && window >= minWindow && o.accepted >= 1:
		b.RPS = o.accepted / window.Seconds()
		b.Drain = ratemath.After(b.Drain, math.Floor((jobs-1)/o.accepted)*o.accepted, b.RPS)
	case o.passed > 0 && measured >= time.Second:
		b.RPS = o.passed / measured.Seconds()
		b.Drain = ratemath.After(b.Drain, jobs-1, b.RPS)
	}
	return b
}
