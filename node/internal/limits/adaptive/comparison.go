package adaptive

import "math"

// Gains are logarithms of throughput ratios. The following are fractions of the gain of a backend that scales in proportion.
const (
	worthwhile   = 0.12 // the least gain that justifies the higher limit
	queuePenalty = 0.8  // added to worthwhile if streams spend all their time in the backend's queue
	shortcutLoss = 0.35 // replaces worthwhile for a shortcut
	proportional = 0.75 // a gain that shows no sign of saturation
	precision    = 0.16 // the standard error at which a comparison ends
)

// A gain counts if it exceeds significant standard errors. A comparison ends early if it is decisive standard errors away from
// the gain that it needs.
const significant, decisive = 1.2, 2.5

// comparison is the result of a probe so far.
type comparison struct {
	low, high *window
	up        bool // the probe is the higher limit

	gain   float64 // of the higher limit over the lower one
	stdErr float64
	full   float64 // the gain of a backend that scales in proportion
	needed float64 // the gain that justifies the higher limit
}

func fullGain(a, b int) float64 { return math.Abs(math.Log(float64(a) / float64(b))) }

// compare compares the probe with the base.
func (l *Limit) compare() comparison {
	c := comparison{low: &l.reference, high: &l.current, up: l.probe > l.baseValue(), full: fullGain(l.probe, l.baseValue())}
	if !c.up {
		c.low, c.high = c.high, c.low
	}
	c.gain, c.stdErr = math.Log(c.high.throughput()/c.low.throughput()), math.Hypot(c.low.stdErr(), c.high.stdErr())
	c.needed = c.full * (worthwhile + queuePenalty*c.low.queuedShare(l.delays.leastFirstByte))
	if l.plan.shortcut {
		c.needed = c.full * shortcutLoss
	}
	return c
}

// margin returns the distance between the gain and the needed gain, in standard errors. A gain outside the plausible range is
// noise, and adds nothing.
func (c comparison) margin() float64 {
	return math.Abs(min(max(c.gain, -c.full/2), c.full)-c.needed) / c.stdErr
}

func (c comparison) decisive() bool { return c.margin() >= decisive }

// wantedStdErr returns the standard error at which the probe's measurement ends. A result that would move the limit is measured
// for longer, because a wrong move costs more than a missed one.
func (c comparison) wantedStdErr() float64 {
	wanted := precision * c.full / math.Sqrt2
	if c.up && c.gain > c.needed || !c.up && c.gain < c.needed && c.margin() < significant {
		return wanted / 2
	}
	return wanted
}

// higherWins reports whether the gain is large enough, and not just noise.
func (c comparison) higherWins() bool {
	return c.gain > max(c.needed, min(significant*c.stdErr, c.full/2))
}
