package pace

import "time"

// Limits is a snapshot of a target's current limits, for display to operators.
type Limits struct {
	RPS           Level
	MaxConcurrent Level
	// SlowStart reports whether the target will get a slow start after its next idle period.
	SlowStart bool
	// AccountQueue is the target's latest Account-Queue hint. It never expires.
	AccountQueue Hint[bool]
	// MaxBacklog is the target's latest Max-Backlog hint. It expires after Settings.HintTTL.
	MaxBacklog Hint[int]
}

// Level describes one limit and where it came from.
type Level struct {
	Value      float64 // the limit in force
	Configured float64
	// Source is the origin of Value: SourceConfigured, SourceSlowStart, SourceAuto or a header name.
	Source string
	// Said is the value that the source reported: the limit itself, or the cache utilization of a load report.
	Said float64
	// HeardAt is when the source last reported the value. It is zero for a configured limit.
	HeardAt time.Time
	// Stale reports that the hint was not repeated within Settings.HintTTL, so each success now raises Value.
	Stale bool
	// Reason explains an adaptive limit, also while another source is lower. It is empty for a limit that is not adaptive.
	Reason string
}

// The values of Level.Source other than header names.
const (
	SourceConfigured = "configured"
	SourceSlowStart  = "slow start"
	SourceAuto       = "auto"
)

// Limits returns the limits in force at now.
func (b *Budget) Limits(now time.Time) Limits {
	k := &b.learned
	rps, slots := b.keptRPS(), b.keptSlots()
	if b.lent.turns != nil { // the slot changes hands too often to show who has it
		rps, slots = b.settings.RPS, max(slots, 1)
	}
	l := Limits{
		RPS:           level(rps, now, &k.rate, &k.load, &k.slowStartRate),
		MaxConcurrent: level(float64(slots), now, &k.concurrency),
		SlowStart:     k.startsSlowly(&b.settings),
		AccountQueue:  k.accountQueue,
	}
	l.MaxBacklog, _ = k.backlog(now)
	if slots := &l.MaxConcurrent; b.settings.Adaptive || b.limitsOnlyPlain() {
		if value := float64(b.MaxConcurrent()); value < slots.Value {
			*slots = Level{Value: value, Configured: slots.Configured, Source: SourceAuto, Said: value}
		}
		slots.Reason = b.adaptive.Explain()
	}
	return l
}

// AccountQueue returns the target's latest hint on whether each tenant should get its own queue.
func (b *Budget) AccountQueue() Hint[bool] { return b.learned.accountQueue }

// MaxBacklog returns the limit on unfinished jobs that the target asked for, and when it expires. The hint is empty if the
// target sent none within Settings.HintTTL.
func (b *Budget) MaxBacklog(now time.Time) (bound Hint[int], until time.Time) {
	return b.learned.backlog(now)
}

// level describes the lowest of the given limits.
func level(configured float64, now time.Time, limits ...*limit) Level {
	shown := Level{Value: configured, Configured: configured, Source: SourceConfigured, Said: configured}
	for _, l := range limits {
		if l.apply(configured) < shown.Value {
			stale := l.expired(now) && l.staleOnExpiry
			shown = Level{Value: l.value, Configured: configured, Source: l.source, Said: l.reported, HeardAt: l.reportedAt, Stale: stale}
		}
	}
	return shown
}
