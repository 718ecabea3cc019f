package adaptive

import (
	"math"
	"time"
)

const (
	// step is the factor between the base and a probe, and fastStep that factor while the base is moving.
	step, fastStep = 1.5, 2.0

	// clearQueue is the part of their time that requests must appear to wait to justify a shortcut.
	clearQueue = 0.4
	// longQueue is the part of their time that streams must wait in the backend's queue to rule out a higher limit.
	longQueue = 0.6

	// restFactor is how many responses the base gets for each response of a probe that changed nothing.
	restFactor = 3
	// maxUpProbes is how many higher limits are probed for each lower one, if the lower one lost throughput in proportion.
	maxUpProbes = 4
	// restWhenFull is the number of rounds without a probe after the backend has rejected a request, or has reported a queue.
	restWhenFull = 16
)

// plan is the next probe. The zero plan doubles the limit as soon as the base is measured.
type plan struct {
	down    bool
	careful bool // use step and not fastStep
	falling bool // the last probe lowered the base
	// shortcut marks a probe that removes an apparent queue, without waiting for a precise measurement.
	shortcut bool
	rest     int // the least number of responses at the base before the probe
}

// limit returns the limit to probe. At either end of the range it turns around.
func (p plan) limit(base int) int {
	factor := fastStep
	if p.careful {
		factor = step
	}
	if p.down && base > 1 || base == highest {
		return below(base, factor)
	}
	return min(max(int(float64(base)*factor), base+1), highest)
}

// below returns the next lower limit, or 0 for a limit of 1.
func below(limit int, factor float64) int {
	return min(max(int(math.Round(float64(limit)/factor)), 1), limit-1)
}

// responseOrder shows whether a backend runs several requests at once. With one slot, it responds in the order of their arrival.
type responseOrder struct {
	latestStart time.Time // of the requests that were served
	overtaken   bool
}

func (o *responseOrder) served(started time.Time) {
	const jitter = 100 * time.Millisecond // requests that start together arrive in any order
	if o.latestStart.Sub(started) > jitter {
		o.overtaken = true
	} else if started.After(o.latestStart) {
		o.latestStart = started
	}
}

// boundShortcut lets a shortcut at most halve the limit of a backend with several slots. The time for prompts looks like a queue too, so
// a longer one would leave most of them idle.
func (l *Limit) boundShortcut() {
	if half := below(l.baseValue(), fastStep); l.plan.shortcut && l.order.overtaken && l.probe > 0 && l.probe < half {
		l.probe = half
		l.restart()
	}
}

// considerProbe starts the next probe once the base is measured.
func (l *Limit) considerProbe() {
	base, w, p := l.baseValue(), &l.current, l.plan
	if w.responses < p.rest || !w.enough(base) {
		return
	}
	queue := w.apparentQueue(l.delays.leastFirstByte)
	least := max(l.reports.slots, 1)
	if !l.probed && queue > clearQueue && base > least {
		l.plan.shortcut = true
		l.startProbe(max(below(base, 1/max(1-queue, 1/(fastStep*fastStep))), least))
		return
	}
	p.careful = p.careful && w.noise() < heavyVariation // a small step would take too long to measure
	p.down = base > least && (p.down || w.queuedShare(l.delays.leastFirstByte) > longQueue)
	if next := max(p.limit(base), min(least, base)); w.precise(precision*fullGain(base, next)/math.Sqrt2, base) {
		l.startProbe(next)
	}
}

func (l *Limit) startProbe(limit int) {
	l.probe, l.reference, l.probed = limit, l.current, true
	l.delays.accept()
	l.delays.noteFirstByte(l.reference.meanFirstByte())
	if l.restart(); limit > l.baseValue() {
		l.current.noiseBound = max(l.reference.noise(), math.SmallestNonzeroFloat64)
	}
}

// judgeProbe ends the probe if its result is clear.
func (l *Limit) judgeProbe() {
	if !l.current.enough(l.probe) {
		return
	}
	c := l.compare()
	if !c.decisive() && !l.current.precise(c.wantedStdErr(), l.probe) {
		return
	}
	l.last = finding{low: c.low.point(), high: c.high.point(), tokens: l.tokens > 0}
	l.delays.noteFirstByte(l.current.meanFirstByte())
	switch {
	case c.up && c.higherWins():
		l.keepProbe(plan{careful: c.gain < proportional*c.full})
	case c.up:
		l.dropProbe()
	case l.plan.shortcut:
		l.endShortcut(c)
	case c.gain < c.needed:
		l.keepProbe(plan{down: true, careful: !l.plan.falling, falling: true})
	default:
		l.upProbes = int(maxUpProbes * min((c.gain-decisive*c.stdErr)/c.full, 1))
		l.dropProbe()
	}
}

// endShortcut keeps a shortcut, and allows another if it lost nothing. If the queue was only apparent, the search starts upward.
func (l *Limit) endShortcut(c comparison) {
	if c.gain < c.needed {
		l.keepProbe(plan{down: c.gain < c.full*worthwhile, careful: true})
		l.probed = !l.plan.down
		return
	}
	l.probe, l.plan = 0, plan{}
	l.delays.resume()
	l.restart()
}

// keepProbe makes the probed limit the base. Its measurement goes on.
func (l *Limit) keepProbe(next plan) {
	l.settled = l.probe < l.baseValue()
	l.base, l.probe, l.plan, l.upProbes = l.probe, 0, next, 0
	l.delays.accept()
}

// dropProbe returns to the base and plans the next probe.
func (l *Limit) dropProbe() {
	down, rest := l.probe < l.baseValue(), restFactor*(l.current.responses+l.probe)
	l.settled = l.settled || !down
	switch small := (plan{down: down, careful: true}); {
	case !l.plan.careful && !down && l.base == 0: // the initial limit may be far too high
		l.plan = plan{down: true, falling: true}
	case !l.plan.careful && small.limit(l.baseValue()) != l.probe && down:
		l.plan = small
		l.plan.rest = rest
	case down || l.upProbes > 0:
		l.plan = plan{careful: true, rest: rest}
		l.upProbes--
	default:
		l.plan = plan{down: true, careful: true, rest: rest}
	}
	l.probe = 0
	l.delays.resume()
	l.restart()
}
