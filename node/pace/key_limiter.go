package pace

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/provider/ratelimit"
)

// amounts is what a request uses of each kind of quota.
type amounts [ratelimit.Units]float64

const (
	// Each success adds rampStep to a key's rate, or carefulStep once the target has throttled the key. A factor per success
	// would outgrow the halving, which happens only once per round trip.
	rampStep, carefulStep = 0.5, 0.05
	// maxQuotasPerKey limits the memory that a target's headers can occupy.
	maxQuotasPerKey = 16
)

// keyLimiter paces the requests of one API key by the quotas that the target reports.
//
// A waiting client's call is delayed only by what the target has said: a quota that is used up, or a rejection. Queued jobs are
// also spread over their quotas, and ramp up from Metering.StartRPS.
type keyLimiter struct {
	quotas   []quota
	throttle keyThrottle
	open     []*keyTicket // the dispatches that have no response yet, by number
	started  uint64       // number of dispatches
	reported uint64       // the latest dispatch whose response was learned from
	inFlight int
	last     time.Time // when the latest dispatch started

	rate   float64 // the ramp's rate; 0 means Metering.StartRPS
	starts bucket
	cutAt  time.Time // when rate was last halved
}

// demand is what the next job of a flow asks of its key.
type demand struct {
	amounts
	client  bool      // Price.ClientWaits
	startBy time.Time // Price.StartBy
	jobs    float64   // how many queued jobs wait, this one included; 0 if the job must be neither spread nor ramped
}

// size returns the tokens that a request may use.
func (a *amounts) size() float64 { return a[ratelimit.ReservedTokens] }

// keyTicket identifies a dispatch to its keyLimiter.
type keyTicket struct {
	number uint64
	at     time.Time
	demand
	waited bool // the key's limits delayed the dispatch
}

// rampRate returns the rate that the ramp allows, or 0 if there is no ramp.
func (k *keyLimiter) rampRate(m *Metering) float64 {
	if m.StartRPS == 0 || k.rate == 0 {
		return m.StartRPS
	}
	return k.rate
}

// enforces reports whether a quota may delay a job. A number of tokens is an estimate and targets count differently, so a quota
// of tokens delays a waiting client only while the target confirms the limit.
func (k *keyLimiter) enforces(q *quota, d *demand, now time.Time) bool {
	return !d.client || q.unit == ratelimit.Requests || k.throttle.limitedWithin(time.Minute, now)
}

// wait returns how long a request must wait before it is checked again; 0 means that it may start.
func (k *keyLimiter) wait(d *demand, m *Metering, now time.Time) time.Duration {
	wait := k.statedWait(d, now)
	if d.outwaited(wait, now) {
		return 0
	}
	if d.jobs == 0 {
		return wait
	}
	if rate := k.rampRate(m); rate > 0 {
		wait = max(wait, k.starts.wait(rate, now))
	}
	for _, q := range k.quotas {
		wait = max(wait, q.spread(d.amounts[q.unit], d.jobs, k.last, now))
	}
	return wait
}

// outwaited reports whether a call's client would give up before the given wait is over. Such a call is sent at once. The
// node's knowledge may be out of date, and otherwise the target's own rejection is more useful than the node's.
func (d *demand) outwaited(wait time.Duration, now time.Time) bool {
	return now.Before(d.startBy) && wait >= d.startBy.Sub(now)
}

// paused reports whether the throttle's pause applies to a call.
func (k *keyLimiter) paused(d *demand, now time.Time) bool {
	pause := k.throttle.drainTime(d.size(), 0, now)
	return pause > 0 && !d.outwaited(k.statedWait(d, now), now)
}

// statedWait returns the wait that follows from the target's responses.
func (k *keyLimiter) statedWait(d *demand, now time.Time) time.Duration {
	wait := k.throttle.wait(d.size(), now)
	for i := range k.quotas {
		if q := &k.quotas[i]; k.enforces(q, d, now) {
			wait = max(wait, q.wait(d.amounts[q.unit], now))
		}
	}
	return wait
}

// take counts a dispatch, and completes its ticket.
func (k *keyLimiter) take(t *keyTicket, m *Metering, now time.Time) {
	if rate := k.rampRate(m); rate > 0 && !t.client {
		k.starts.take(rate, now)
	}
	for i := range k.quotas {
		k.quotas[i].take(t.amounts[k.quotas[i].unit], now)
	}
	if k.throttle.take(now); t.client && t.waited {
		k.throttle.limitedAt = now
	}
	k.started++
	k.inFlight++
	k.last, t.number, t.at = now, k.started, now
	k.open = append(k.open, t)
}

// close removes a dispatch from the open ones, and returns those that started after it.
func (k *keyLimiter) close(t *keyTicket) []*keyTicket {
	at, found := slices.BinarySearchFunc(k.open, t.number, func(t *keyTicket, number uint64) int { return cmp.Compare(t.number, number) })
	if found {
		k.open = slices.Delete(k.open, at, at+1)
	}
	return k.open[at:]
}

// giveBack returns the quota of a request that the target rejected or never got, unless a later report has replaced the count.
func (k *keyLimiter) giveBack(t *keyTicket) {
	if t.number <= k.reported {
		return
	}
	for i := range k.quotas {
		k.quotas[i].giveBack(t.amounts[k.quotas[i].unit])
	}
}

// learn applies the quotas in the response to a dispatch. Responses arrive out of order, and a report is ignored if a later
// request has already brought one. A quota that the target has stopped reporting is dropped after a window.
func (k *keyLimiter) learn(t *keyTicket, reports []ratelimit.Quota, now time.Time) {
	later := k.close(t)
	if t.number < k.reported {
		return
	}
	for _, r := range reports {
		at := slices.IndexFunc(k.quotas, func(q quota) bool { return q.name == r.Name })
		if at < 0 && len(k.quotas) < maxQuotasPerKey {
			at, k.quotas = len(k.quotas), append(k.quotas, quota{})
		}
		if at < 0 {
			continue
		}
		var since float64
		for _, other := range later {
			since += other.amounts[r.Unit]
		}
		k.quotas[at].report(r, since, now.Sub(t.at), now)
		k.reported = t.number
	}
	k.quotas = slices.DeleteFunc(k.quotas, func(q quota) bool { return now.Sub(q.reportedAt) > q.window })
}

// adapt adjusts the key's rates to the outcome of a dispatch.
func (k *keyLimiter) adapt(t *keyTicket, s *Signal, m *Metering, now time.Time) {
	switch rate := k.rampRate(m); {
	case s.succeeded():
		k.throttle.succeeded(t, now)
	case !s.Throttled:
	case t.client:
		if s.RetryAfter.OK || s.Status < http.StatusInternalServerError { // a bare 529 is the load of all the target's customers
			k.throttle.rejected(t, s.RetryAfter, now)
		}
	case rate > 0 && !t.at.Before(k.cutAt): // attempts that were in flight together halve the rate once
		k.starts.advance(rate, now)
		k.rate, k.cutAt = max(rate/2, MinRPS), now
	}
}

// speedUp raises the ramp's rate after a success, up to ceiling. A key that did not use its rate keeps it.
func (k *keyLimiter) speedUp(t *keyTicket, m *Metering, ceiling float64, now time.Time) {
	rate := k.rampRate(m)
	if rate == 0 || !t.waited && rate >= m.StartRPS || t.at.Before(k.cutAt) {
		return
	}
	k.starts.advance(rate, now)
	k.rate = min(rate+k.step(), max(ceiling, m.StartRPS))
}

func (k *keyLimiter) step() float64 {
	if k.cutAt.IsZero() {
		return rampStep
	}
	return carefulStep
}

// countsTokens reports whether the target has reported a quota of tokens.
func (k *keyLimiter) countsTokens() bool {
	return slices.ContainsFunc(k.quotas, func(q quota) bool { return q.unit != ratelimit.Requests })
}

// rampTime returns how long the ramp delays a job that has the given number of jobs ahead of it.
func (k *keyLimiter) rampTime(rate, ahead float64, now time.Time) time.Duration {
	ramp := seconds(math.Log1p(ahead*k.step()/rate) / k.step()) // the sum of the shrinking intervals
	return saturatingAdd(ramp, k.starts.wait(rate, now))
}

// drainTime estimates the time until a request starts that has the given number of requests like it ahead of it. For a waiting
// client it is the least time, because the node rejects a call whose wait is too long.
func (k *keyLimiter) drainTime(d *demand, ahead float64, m *Metering, now time.Time) time.Duration {
	if d.outwaited(k.statedWait(d, now), now) {
		return 0
	}
	drain := k.throttle.drainTime(d.size(), ahead, now)
	if rate := k.rampRate(m); rate > 0 && !d.client {
		drain = max(drain, k.rampTime(rate, ahead, now))
	}
	for i := range k.quotas {
		if q := &k.quotas[i]; k.enforces(q, d, now) {
			drain = max(drain, q.drainTime((ahead+1)*min(d.amounts[q.unit], q.limit), now))
		}
	}
	return drain
}
