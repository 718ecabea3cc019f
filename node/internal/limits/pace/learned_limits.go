package pace

import "time"

// learnedLimits holds the limits that a target's responses asked for. They can only lower the configured limits.
//
// A lowered limit applies immediately. A raised limit is approached by one step per success, so that the whole backlog does not
// hit a target that has just recovered. A limit expires Settings.HintTTL after it was last received. It then rises in the same
// way to the configured value, where it is discarded.
type learnedLimits struct {
	rate          limit // from an Rps header
	load          limit // derived from a load report
	concurrency   limit
	slowStartRate limit // the slow start in progress

	slowStart    Hint[bool]
	accountQueue Hint[bool]
	maxBacklog   Hint[int]
	backlogUntil time.Time // when maxBacklog expires
}

// limit is one learned limit. The zero value means no limit.
type limit struct {
	value         float64 // the current limit; 0 means none
	goal          float64 // if higher than value, what value rises to before the limit expires
	reported      float64 // the value as the target sent it
	source        string
	reportedAt    time.Time
	until         time.Time // when the limit expires
	staleOnExpiry bool      // expiry means that the hint was not repeated, not that the load fell
	steps         float64   // successes since the last increase
}

// apply returns the configured value capped by the limit.
func (l *limit) apply(configured float64) float64 {
	if l.value == 0 {
		return configured
	}
	return min(l.value, configured)
}

// ceiling returns the value that the limit may rise to at now, or 0 if it may not rise.
func (l *limit) ceiling(configured float64, now time.Time) float64 {
	switch {
	case l.expired(now):
		return configured
	case l.value < l.goal:
		return min(l.goal, configured)
	default:
		return 0
	}
}

// raise increases the limit, at most to top. It discards the limit once it reaches the configured value.
func (l *limit) raise(to, top, configured float64) {
	l.value, l.steps = min(to, top), 0
	if l.value >= configured {
		*l = limit{}
	}
}

// update returns the limit that replaces l after a new hint. next supplies the timestamps. If value is higher than l's current
// value, it becomes the goal and is approached gradually.
func (l limit) update(next limit, value float64, hint Hint[float64]) limit {
	next.value, next.goal, next.reported, next.source = value, value, hint.Value, hint.Header
	if l.value > 0 && l.value < value {
		next.value, next.steps = l.value, l.steps
	}
	return next
}

// expired reports whether the limit has expired and may rise toward the configured value.
func (l *limit) expired(now time.Time) bool { return l.value > 0 && !now.Before(l.until) }

// rps returns the configured rate capped by all learned rate limits.
func (k *learnedLimits) rps(configured float64) float64 {
	return k.slowStartRate.apply(k.load.apply(k.rate.apply(configured)))
}

// observe updates the limits from a response. An Rps header is explicit, so it replaces a limit derived from a load report. A
// load report applies in addition to an earlier Rps header. A report without overload lets the derived limit start rising
// immediately.
func (k *learnedLimits) observe(s *Signal, now time.Time, ttl time.Duration) {
	rps, ok := s.rate()
	fresh := limit{reportedAt: now, until: now.Add(ttl), staleOnExpiry: true}
	switch {
	case s.RPS.Given():
		k.rate, k.load = k.lowestRate().update(fresh, rps, s.RPS), limit{}
	case ok:
		k.load = limit{}.update(fresh, rps, s.Utilization) // applies in full at once: each load level has a fixed rate
	case s.Utilization.Given() && k.load.until.After(now):
		k.load.until, k.load.staleOnExpiry = now, false
	}
	if n := s.MaxConcurrent; n.Given() {
		value := float64(max(n.Value, 1))
		k.concurrency = k.concurrency.update(fresh, value, Hint[float64]{value, n.Header})
	}
	keepLatest(&k.slowStart, s.SlowStart)
	keepLatest(&k.accountQueue, s.AccountQueue)
	if s.MaxBacklog.Given() {
		k.maxBacklog, k.backlogUntil = s.MaxBacklog, now.Add(ttl)
	}
}

// backlog returns the backlog limit in force and its expiry. Unlike other limits, it ends abruptly. Waiting jobs put no load on
// the target, and while new jobs are rejected there may be no successes to raise it gradually.
func (k *learnedLimits) backlog(now time.Time) (bound Hint[int], until time.Time) {
	if !now.Before(k.backlogUntil) {
		return bound, until
	}
	return k.maxBacklog, k.backlogUntil
}

// lowestRate returns the lower of the limits from the Rps header and from the load report.
func (k *learnedLimits) lowestRate() limit {
	if k.load.value > 0 && (k.rate.value == 0 || k.load.value < k.rate.value) {
		return k.load
	}
	return k.rate
}

// keepLatest overwrites old if the new hint has a value.
func keepLatest[T any](old *Hint[T], next Hint[T]) {
	if next.Given() {
		*old = next
	}
}

// raiseAfterSuccess takes one step up for each limit that may rise. A rate rises by 5 %. A concurrency limit of n rises by one
// after n successes.
func (k *learnedLimits) raiseAfterSuccess(s Settings, now time.Time) {
	for _, l := range [...]*limit{&k.rate, &k.load, &k.slowStartRate} {
		if top := l.ceiling(s.RPS, now); top > 0 {
			l.raise(l.value*rateIncrease, top, s.RPS)
		}
	}
	l, configured := &k.concurrency, float64(s.MaxConcurrent)
	if top := l.ceiling(configured, now); top > 0 {
		if l.steps++; l.steps >= l.value {
			l.raise(l.value+1, top, configured)
		}
	}
}

// startsSlowly reports whether slow start is enabled. The target's header overrides the setting.
func (k *learnedLimits) startsSlowly(s *Settings) bool {
	if k.slowStart.Given() {
		return k.slowStart.Value
	}
	return s.SlowStart
}

// beginSlowStart lowers the rate to SlowStartRPS if slow start is enabled.
func (k *learnedLimits) beginSlowStart(s Settings, now time.Time) {
	if k.startsSlowly(&s) && s.RPS > SlowStartRPS {
		k.slowStartRate = limit{value: SlowStartRPS, reported: SlowStartRPS, source: SourceSlowStart, reportedAt: now, until: now}
	}
}
