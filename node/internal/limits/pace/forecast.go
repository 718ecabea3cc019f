package pace

import (
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Bottleneck is the limit that delays a backlog the longest. The zero Bottleneck means that no job waits.
type Bottleneck struct {
	// Limit is one of the Limit constants.
	Limit string
	// RPS is the rate at which the limit lets jobs start in the long run, or 0 if that is not known yet.
	RPS float64
	// Drain is the time until the last waiting job starts. While RPS is 0, it is only a lower bound.
	Drain time.Duration
	// Quota is set for LimitQuota.
	Quota QuotaView
	// Reason is set by the caller if the jobs wait for something other than Limit.
	Reason waitreason.Reason
}

// consider replaces b if other delays the backlog longer.
func (b *Bottleneck) consider(other Bottleneck) {
	if other.Drain > b.Drain {
		*b = other
	}
}

// QuotaView is the current state of a rate limit that the target reports for an API key.
type QuotaView struct {
	Unit             string // requests, tokens, input_tokens or output_tokens
	Source           string // the header or policy that reports the limit
	Limit, Remaining float64
	ResetAt          time.Time // when the whole limit is available again
}

// Quotas returns the limits that the target has reported for a Price.Key.
func (t *Target[T]) Quotas(key [16]byte, now time.Time) (views []QuotaView) {
	if k := t.findKey(key); k != nil {
		for _, v := range k.Views(now) {
			views = append(views, QuotaView(v))
		}
	}
	return views
}

// Forecast predicts how a target's backlog drains if no job is added.
type Forecast struct {
	// Bottleneck applies to the whole backlog.
	Bottleneck Bottleneck
	// Keys holds the bottleneck of each Price.Key that has waiting jobs. It is empty without Settings.Metering.
	Keys map[[16]byte]Bottleneck
}

// keyBacklog is the total demand of the jobs that wait for one API key.
type keyBacklog struct {
	quota.Demand
	slowdown Bottleneck // of the key's slowest flow
}

// Forecast predicts the drain of the given number of waiting jobs. flows yields each flow with its share of them. Like ETA, it
// assumes that each job has the typical price of its flow.
func (t *Target[T]) Forecast(waiting int, flows iter.Seq2[*Flow[T], int], now time.Time) Forecast {
	if waiting <= 0 {
		return Forecast{}
	}
	common, m := t.budgetBottleneck(float64(waiting), now), t.metering()
	var slowdown Bottleneck
	var cost, plainJobs float64
	backlogs := map[[16]byte]*keyBacklog{}
	for f, jobs := range flows {
		own := f.slowdown(float64(jobs), now)
		own.consider(t.backgroundBottleneck(f, float64(jobs)))
		if f.PlainJobs {
			plainJobs += float64(jobs)
			own.consider(t.jobBottleneck(plainJobs, now))
		}
		slowdown.consider(own)
		if !m.Enabled() {
			continue
		}
		typical := &t.meter.typical
		if f.meter != nil && f.meter.typical.input.samples > 0 {
			typical = &f.meter.typical
		}
		if backlogs[typical.key] == nil {
			backlogs[typical.key] = new(keyBacklog)
		}
		b, history := backlogs[typical.key], new(tokenHistory)
		if k := t.meter.keys[typical.key]; k != nil {
			history = &k.history
		}
		for unit, amount := range history.amounts(typical.price()) {
			b.Amounts[unit] += amount * float64(jobs)
		}
		b.ClientWaits = b.ClientWaits || typical.client
		b.slowdown.consider(own)
		cost += history.cost(typical.price(), m) * float64(jobs)
	}
	if rate := t.costRate(); rate > 0 && cost > 0 {
		rps := rate * float64(waiting) / cost
		common.consider(Bottleneck{Limit: waitreason.LimitCost, RPS: rps, Drain: ratemath.After(t.meter.starts.wait(rate, Slack, now), float64(waiting-1), rps)})
	}
	forecast := Forecast{Bottleneck: common, Keys: make(map[[16]byte]Bottleneck, len(backlogs))}
	forecast.Bottleneck.consider(slowdown)
	for key, b := range backlogs {
		own := common
		own.consider(b.slowdown)
		if k := t.meter.keys[key]; k != nil {
			own.consider(keyBottleneck(k.Bottleneck(&b.Demand, t.ramp(), now)))
			if k.delayed != nil {
				own.consider(keyBottleneck(k.delayed.Bottleneck(b.Demand)))
			}
		}
		forecast.Keys[key] = own
		forecast.Bottleneck.consider(own)
	}
	return forecast
}

// budgetBottleneck returns the target's rate or its concurrency, whichever delays the given number of jobs longer.
func (t *Target[T]) budgetBottleneck(jobs float64, now time.Time) Bottleneck {
	w := t.drainTime(jobs-1, now)
	b := Bottleneck{Limit: waitreason.LimitRate, RPS: t.budget.Rate(), Drain: w.For}
	if w.Reason == WaitConcurrency {
		b.Limit, b.RPS = waitreason.LimitConcurrency, 0
		if t.latency > 0 {
			b.RPS = float64(t.budget.MaxConcurrent()) / time.Duration(t.latency).Seconds()
		}
	}
	return b
}

// slowdown returns how the flow's own failures delay the given number of its jobs.
func (f *Flow[T]) slowdown(jobs float64, now time.Time) Bottleneck {
	return Bottleneck{Limit: waitreason.LimitSlowdown, RPS: f.OwnRate(), Drain: ratemath.After(f.throttle.wait(now).For, jobs-1, f.OwnRate())}
}

// keyBottleneck converts the bottleneck of an API key.
func keyBottleneck(b quota.Bottleneck) Bottleneck {
	limits := [...]string{quota.ByReportedLimit: waitreason.LimitQuota, quota.ByThrottle: waitreason.LimitSlowdown, quota.ByRamp: waitreason.LimitRamp}
	return Bottleneck{Limit: limits[b.Cause], RPS: b.RPS, Drain: b.Drain, Quota: QuotaView(b.Limit)}
}
