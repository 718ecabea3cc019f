package inbound

import (
	"slices"
	"time"
)

// Config sets a Controller's initial rate. A value that is not positive selects the default, and values are capped at 1e9.
type Config struct {
	BenchmarkRPS float64 // jobs per second that the node is known to sustain
	StartPercent float64 // initial rate as a percentage of BenchmarkRPS
}

// The defaults of Config.
const (
	DefaultBenchmarkRPS = 400
	DefaultStartPercent = 40
)

const (
	minRPS             = 1.0
	maxBenchmarkFactor = 10 // the rate is capped at this multiple of the benchmark

	minSamples   = 20 // with fewer samples, latency is ignored
	slowFactor   = 1.5
	slowSlack    = 2 * time.Millisecond
	drift        = 0.01 // fraction by which the baseline moves toward a slower reading
	growingTicks = 3    // consecutive ticks of backlog growth that count as congestion

	cutFactor       = 0.7
	cutCooldown     = 3  // ticks from one cut to the next
	firstCutTicks   = 10 // ticks after the first cut of a congestion before further cuts are allowed
	thresholdFactor = 0.9

	overFactor   = 1.5 // clients above this multiple of the rate are ignoring it
	busyFraction = 0.8 // clients below this fraction of the rate do not need a higher one
	fastIncrease = 1.5 // below the threshold
	slowIncrease = 1.05
)

// Adjustment describes how a tick changed the rate, as GET /health shows it.
type Adjustment string

// The possible adjustments.
const (
	Start        Adjustment = "start" // there was no tick yet
	Raise        Adjustment = "raise"
	Hold         Adjustment = "hold"
	CutLatency   Adjustment = "cut: insert latency"
	CutBacklog   Adjustment = "cut: backlog growing"
	HoldForCut   Adjustment = "hold: waiting for last cut"
	HoldOverRate Adjustment = "hold: callers over advertised rate"
)

// Readings holds the measurements since the last tick.
type Readings struct {
	Inserts   int             // jobs stored
	Latencies []time.Duration // insert latencies, all or a sample, in any order
	Backlog   int             // jobs that are accepted and not dispatched, now
	HasRoom   bool            // the backlog may grow, because the node is far from its limits
}

// State is a Controller's current rate and latest measurements.
type State struct {
	Rate           float64       // jobs per second for all clients together; finite and at least 1
	Threshold      float64       // above this rate, increases are small
	InsertsPerSec  float64       // at the last tick
	P95            time.Duration // insert latency at the last tick; 0 if there were too few samples
	Baseline       time.Duration // P95 without congestion; 0 if not known yet
	Backlog        int           // at the last tick
	Cuts, Raises   int           // since the start
	LastAdjustment Adjustment
}

// Controller computes the submission rate to advertise to all clients together. It is not safe for concurrent use.
type Controller struct {
	state     State
	benchmark float64
	max       float64 // highest rate

	ticked    time.Time // time of the last tick, or of the start
	cooldown  int       // ticks until the next cut is allowed
	congested bool      // no tick has been healthy since the first cut of this congestion
	episode   int       // ticks since that first cut
	grown     int       // consecutive ticks of backlog growth
	compared  bool      // state.Backlog holds an earlier reading
}

// NewController returns a controller that starts at now.
func NewController(c Config, now time.Time) *Controller {
	benchmark := positive(c.BenchmarkRPS, DefaultBenchmarkRPS)
	start := benchmark * (positive(c.StartPercent, DefaultStartPercent) / 100)
	highest := max(maxBenchmarkFactor*benchmark, minRPS)
	return &Controller{
		benchmark: benchmark, max: highest, ticked: now,
		state: State{
			Rate: min(max(start, minRPS), highest), Threshold: max(benchmark, minRPS), LastAdjustment: Start,
		},
	}
}

func positive(v, otherwise float64) float64 {
	if v > 0 {
		return min(v, 1e9)
	}
	return otherwise
}

// State returns the state after the last tick.
func (c *Controller) State() State { return c.state }

// Tick adjusts the rate from the measurements since the last tick. Call it once a second. It sorts r.Latencies in place.
func (c *Controller) Tick(now time.Time, r Readings) State {
	s := &c.state
	s.InsertsPerSec = perSecond(r.Inserts, now.Sub(c.ticked))
	c.ticked = now
	c.cooldown = max(c.cooldown-1, 0)
	c.episode++
	slow, growing := c.slow(r.Latencies), c.growing(r.Backlog)
	switch {
	case slow:
		s.LastAdjustment = c.decrease(CutLatency)
	case growing && !r.HasRoom:
		s.LastAdjustment = c.decrease(CutBacklog)
	default:
		c.congested = false
		s.LastAdjustment = c.increase()
	}
	return *s
}

// perSecond returns n divided by span. A span that is not positive counts as one second, the length of a tick.
func perSecond(n int, span time.Duration) float64 {
	if span <= 0 {
		span = time.Second
	}
	return float64(n) / span.Seconds()
}

// slow updates the latency baseline and reports whether the 95th percentile is far above it.
func (c *Controller) slow(latencies []time.Duration) bool {
	s := &c.state
	s.P95 = p95(latencies)
	if s.P95 == 0 {
		return false
	}
	base := s.Baseline
	if base == 0 || s.P95 < base {
		s.Baseline = s.P95
		return false
	}
	s.Baseline += time.Duration(drift * float64(s.P95-base))
	return float64(s.P95) > slowFactor*float64(base)+float64(slowSlack)
}

// p95 returns the 95th percentile by nearest rank, and at least 1 ns. It returns 0 if there are too few samples.
func p95(latencies []time.Duration) time.Duration {
	n := len(latencies)
	if n < minSamples {
		return 0
	}
	slices.Sort(latencies)
	return max(latencies[(n*95+99)/100-1], 1)
}

// growing records the backlog and reports whether it has grown for growingTicks consecutive ticks.
func (c *Controller) growing(backlog int) bool {
	if c.compared && backlog > c.state.Backlog {
		c.grown++
	} else {
		c.grown = 0
	}
	c.state.Backlog, c.compared = backlog, true
	return c.grown >= growingTicks
}

// decrease cuts the rate of a congested node, unless the previous cut still needs time to take effect.
func (c *Controller) decrease(why Adjustment) Adjustment {
	s := &c.state
	first := !c.congested
	switch {
	case c.cooldown > 0, !first && c.episode < firstCutTicks:
		return HoldForCut
	case s.Rate == minRPS:
		return Hold
	case first:
		c.congested, c.episode = true, 0
		s.Threshold = max(thresholdFactor*s.Rate, minRPS)
	}
	s.Rate = max(cutFactor*s.Rate, minRPS)
	s.Cuts++
	c.cooldown = cutCooldown
	return why
}

// increase raises the rate of a healthy node if the clients use most of the current rate.
func (c *Controller) increase() Adjustment {
	s := &c.state
	factor := slowIncrease
	if s.Rate < s.Threshold {
		factor = fastIncrease
	}
	switch {
	case s.InsertsPerSec > overFactor*s.Rate:
		return HoldOverRate
	case s.InsertsPerSec < busyFraction*s.Rate, s.Rate == c.max:
		return Hold
	}
	s.Rate = min(factor*s.Rate, c.max)
	s.Raises++
	return Raise
}
