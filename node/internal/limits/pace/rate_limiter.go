package pace

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Budget is the rate and concurrency limiter of one target, shared by all its tenants. In any interval t it grants at most
// rate*(t+Slack)+1 dispatches. It grants none while MaxConcurrent or more are in flight.
//
// The limits are the configured ones, or lower ones that the target's responses ask for. A Budget is not safe for concurrent
// use.
type Budget struct {
	settings Settings
	lent     lentPart
	learned  learnedLimits
	adaptive *adaptive.Limits // nil without Settings.Adaptive, AdaptiveBackground and AdaptivePlain

	hasResponded bool // the target has worked at some time
	starts       ratemath.Bucket
	sends        ratemath.Bucket // counts the requests that were actually sent
	inFlight     int
	direct       int       // the direct attempts among them
	started      uint64    // dispatches so far
	lastUsed     time.Time // when a dispatch last started or ended; zero if none has

	reportsQuota bool // the target has stated a rate limit for some API key

	breaker Breaker
	outage  hold.State
}

// Configure applies new settings. It keeps the used rate, the in-flight count and the learned limits. A limit that is not
// positive is replaced by the minimum.
func (b *Budget) Configure(s Settings) {
	b.settings, b.lent = s.Own().withDefaults(), s.lent()
	b.sends.ExtraSlack = Slack // a request that is sent slightly late must not delay the next one
	if !s.Adaptive && !s.AdaptiveBackground && !s.AdaptivePlain {
		b.adaptive = nil
	} else if b.adaptive == nil {
		b.adaptive = new(adaptive.Limits)
	}
	if w := s.Parts.Loan.Watcher; w != nil && b.Excess() > 0 {
		w.SlotsChanged()
	}
}

// Wait returns the time until the next dispatch may start; 0 means now. ok is false if the concurrency limit is reached, and
// then only Done or Configure frees a slot. Wait does not modify the budget.
func (b *Budget) Wait(now time.Time) (wait time.Duration, ok bool) {
	if b.FreeSlots() <= 0 {
		return 0, false
	}
	return b.starts.Wait(b.usableRate(), now), true
}

// FreeSlots returns the number of dispatches that the concurrency limit has room for. It ignores PlainLimit.
func (b *Budget) FreeSlots() int {
	slots := b.usableSlots()
	if slots == 0 {
		b.lent.reportTurn()
	}
	return slots - b.inFlight
}

// Room returns the number of dispatches that may start now.
func (b *Budget) Room(now time.Time) int {
	return max(0, min(b.FreeSlots(), b.starts.Available(b.usableRate(), now)))
}

// Take records the start of a dispatch that Wait allowed.
func (b *Budget) Take(now time.Time) {
	b.begin(now)
	b.starts.Take(b.usableRate(), now)
}

// Refund gives back the rate that Take has used for a dispatch whose job will not ask again soon. Depart still enforces the limit.
func (b *Budget) Refund() { b.starts.Level = max(b.starts.Level-1, 0) }

// Depart reports whether a started dispatch may send its request now, and if so counts the request. Dispatches start at the
// rate limit, but without this second check, requests that stalled after starting would all be sent in one burst.
func (b *Budget) Depart(now time.Time) bool {
	if b.sends.Wait(b.usableRate(), now) > 0 {
		return false
	}
	b.sends.Take(b.usableRate(), now)
	return true
}

// DepartWait returns the time until a request may be sent. others is the number of requests ahead of it.
func (b *Budget) DepartWait(others int, now time.Time) time.Duration {
	return ratemath.Add(b.sends.Wait(b.usableRate(), now), ratemath.Seconds(float64(others)/b.usableRate()))
}

// Follow delays the next dispatch until its request could be sent without waiting. others is the number of requests ahead of
// it.
func (b *Budget) Follow(others int, now time.Time) {
	next := ratemath.Bucket{Level: b.sends.Level, Updated: b.sends.Updated.Add(ratemath.Seconds(float64(others) / b.usableRate()))}
	if next.Wait(b.usableRate(), now) > b.starts.Wait(b.usableRate(), now) {
		b.starts = next
	}
}

// DirectWait is like Wait, but for a direct attempt, whose client waits on an open connection. Only limits that the target
// asked for and an adaptive limit apply; the configured limits do not.
func (b *Budget) DirectWait(now time.Time) (wait time.Duration, ok bool) {
	k := &b.learned
	if k.concurrency.value > 0 && float64(b.inFlight) >= k.concurrency.value || b.settings.Adaptive && b.inFlight >= b.MaxConcurrent() {
		return 0, false
	}
	return b.requestedRateWait(&b.starts, now), true
}

// DepartDirect reports whether a direct attempt may send its request now, and if so counts the request. If it returns false,
// the budget is unchanged.
func (b *Budget) DepartDirect(now time.Time) bool {
	if b.requestedRateWait(&b.sends, now) > 0 {
		return false
	}
	if b.directUsesRate() {
		b.sends.Take(b.usableRate(), now)
	}
	return true
}

// requestedRate returns the rate that the target asked for, or infinity.
func (b *Budget) requestedRate() float64 {
	return b.learned.load.apply(b.learned.rate.apply(math.Inf(1)))
}

func (b *Budget) hasRequestedRate() bool { return !math.IsInf(b.requestedRate(), 1) }

// requestedRateWait returns a bucket's wait at the rate that the target asked for, or 0 if the target asked for no rate.
func (b *Budget) requestedRateWait(of *ratemath.Bucket, now time.Time) time.Duration {
	if !b.hasRequestedRate() {
		return 0
	}
	return of.Wait(b.requestedRate(), now)
}

// begin counts a dispatch as in flight. If the target was idle, begin first starts a slow start, where that is enabled.
func (b *Budget) begin(now time.Time) {
	if b.inFlight == 0 && (b.lastUsed.IsZero() || now.Sub(b.lastUsed) >= b.settings.idle(b.Rate())) {
		b.advance(now)
		b.learned.beginSlowStart(b.settings, now)
	}
	b.touch(now)
	b.inFlight++
	b.started++
}

// Done records the end of a dispatch and updates the learned limits from its response. The zero Signal leaves them unchanged.
// Done returns the breaker's new state if this dispatch opened the breaker, and BreakerClosed otherwise.
func (b *Budget) Done(s Signal, now time.Time) (opened BreakerKind) {
	b.touch(now)
	b.inFlight = max(b.inFlight-1, 0)
	b.lent.reportTurn()
	b.advance(now)
	b.learned.observe(&s, now, b.settings.HintTTL)
	if s.Status != 0 && !s.Down {
		b.responded(now)
	}
	if s.succeeded() {
		b.learned.raiseAfterSuccess(b.settings, now)
	}
	return b.breaker.observe(&s, b.settings.Breaker, now)
}

// Breaker returns the target's circuit breaker. The caller must not modify it.
func (b *Budget) Breaker() *Breaker { return &b.breaker }

func (b *Budget) touch(now time.Time) {
	if now.After(b.lastUsed) {
		b.lastUsed = now
	}
}

// InFlight returns the number of dispatches in flight.
func (b *Budget) InFlight() int { return b.inFlight }

// Rate returns the current rate limit in dispatches per second.
func (b *Budget) Rate() float64 { return b.learned.rps(b.settings.RPS) }

// MaxConcurrent returns the current concurrency limit.
func (b *Budget) MaxConcurrent() int {
	slots := b.slots((*adaptive.Limits).Slots)
	if b.limitsOnlyPlain() {
		others := max(b.inFlight-b.adaptive.Plain.InFlight(), 0)
		return min(slots, b.adaptive.Plain.Slots()+others)
	}
	return slots
}

// slots returns the lowest of the concurrency limits. value reads the adaptive one.
func (b *Budget) slots(value func(*adaptive.Limits) int) int {
	configured := b.settings.MaxConcurrent
	if b.settings.Adaptive {
		configured = min(configured, value(b.adaptive))
	}
	if learned := b.learned.concurrency.value; learned > 0 && learned < float64(configured) {
		return int(learned)
	}
	return configured
}
