package pace

import "time"

// MeterView is a snapshot of a target's cost budget and per-key limits, for display to operators.
type MeterView struct {
	// CostPerMinute is this node's cost budget without the lent part, or 0 if there is none.
	CostPerMinute float64
	// CostWaitUntil is when the budget allows the next dispatch. It is zero if a dispatch may start now.
	CostWaitUntil time.Time
	LearnLimits   bool
	// DelayedKeys is the number of API keys whose own limits delay a job.
	DelayedKeys int
}

// MeterView returns the state of the limits in Settings.Metering.
func (t *Target[T]) MeterView(now time.Time) MeterView {
	if t.meter == nil {
		return MeterView{}
	}
	m := t.metering()
	v := MeterView{CostPerMinute: m.CostPerMinute * (1 - t.budget.lent.cost), LearnLimits: m.LearnLimits, DelayedKeys: t.meter.busyKeys}
	if wait := t.meter.starts.wait(t.costRate(), Slack, now); wait > 0 {
		v.CostWaitUntil = now.Add(wait)
	}
	return v
}
