package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// RouteMaxConcurrent is the MaxConcurrent of a route that sets none.
const RouteMaxConcurrent = 4096

// Settings configures the limits of a target. RPS and MaxConcurrent must be positive. For the other fields the zero value
// selects the default.
type Settings struct {
	RPS           float64 // rate limit in dispatches per second
	MaxConcurrent int     // limit on dispatches in flight
	Parts         Parts   // how many nodes share RPS, MaxConcurrent and the cost budget

	// HostWide names the limits that the caller also enforces with a HostBudget.
	HostWide HostWide
	// Jobs has further limits for the flows with PlainJobs.
	Jobs JobLimits
	// Adaptive lowers the concurrency limit to the least that keeps the target at full throughput. MaxConcurrent is the maximum.
	Adaptive bool
	// AdaptiveBackground is like Adaptive, but limits only the flows with Background, and only until the target reports a quota.
	AdaptiveBackground bool
	// AdaptivePlain is like Adaptive, but counts only plain calls, and only at a target that the node may probe.
	AdaptivePlain bool
	// Rising means that MaxConcurrent is the sum of adaptive limits that may yet rise far.
	Rising bool
	// SlowStart makes a new or idle target, and each new flow, begin at SlowStartRPS. The target's Slow-Start header overrides it.
	SlowStart bool
	// Fairness selects the quantity that is divided equally among the target's flows.
	Fairness Fairness
	// HintTTL is how long a limit from a response header lasts after it was last received; 0 means DefaultHintTTL.
	HintTTL time.Duration
	// Idle is the period of inactivity after which a target gets a new slow start and a flow's throttle is reset; 0 means
	// DefaultIdle. The effective value is at least two dispatch intervals at the current rate.
	Idle time.Duration
	// Breaker is how long the target's breaker stays open.
	Breaker Cooldown
	// Metering holds the limits that depend on the cost of a job and on its API key.
	Metering Metering
	// TenantHints applies a rate or concurrency hint to the flow that received it. A target that asks for tenant queues has
	// the same effect.
	TenantHints bool
	// HoldWhileDown is how long jobs wait for a target that is down before their attempts count as failures. See Budget.Hold.
	HoldWhileDown time.Duration
	// AwaitRestart holds jobs for 30 s at a target that has responded before, if HoldWhileDown is 0.
	AwaitRestart bool
}

const (
	// MinRPS is the lowest rate that hints and failures can impose, so they never stop a target completely.
	MinRPS = 0.25
	// SlowStartRPS is the initial rate of a slow start, unless the configured rate is lower.
	SlowStartRPS = 0.5
	// DefaultHintTTL is the default for Settings.HintTTL.
	DefaultHintTTL = 30 * time.Second
	// DefaultIdle is the default for Settings.Idle.
	DefaultIdle = 5 * time.Minute
)

// rateIncrease is the factor by which each success raises a lowered rate.
const rateIncrease = 1.05

// Fairness selects how the cost of a dispatch is measured when a target is shared among flows.
type Fairness uint8

const (
	// ByDispatch counts dispatches: each costs one unit, however long it takes.
	ByDispatch Fairness = iota
	// ByUse charges for the scarcer resource: one unit of the rate limit, or the time for which the dispatch holds a
	// concurrency slot, whichever is the larger fraction. Flows with slow requests get fewer dispatches, but only when
	// concurrency is the bottleneck.
	ByUse
)

// idle returns the effective idle period at the given rate.
func (s *Settings) idle(rps float64) time.Duration { return max(s.Idle, ratemath.Seconds(2/rps)) }

// withDefaults replaces values that are not positive: limits with their minimums and durations with their defaults.
func (s Settings) withDefaults() Settings {
	if !(s.RPS > 0) { // also NaN
		s.RPS = MinRPS
	}
	s.MaxConcurrent = max(s.MaxConcurrent, 1)
	if s.HintTTL <= 0 {
		s.HintTTL = DefaultHintTTL
	}
	if s.Idle <= 0 {
		s.Idle = DefaultIdle
	}
	s.Breaker = s.Breaker.withDefaults()
	return s
}

// Slack is how late a dispatch may start without lowering the achieved rate, 10 ms: the next dispatches make up for a late timer or
// a busy machine. Slack also sets the burst size. One second can contain 1 % more dispatches than the rate, plus one.
const Slack = ratemath.Slack
