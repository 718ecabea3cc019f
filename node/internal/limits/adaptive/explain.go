package adaptive

import (
	"fmt"
	"strconv"
)

// finding is the latest evidence for the base: a comparison, a rejection, a report or the calls that have run at once.
type finding struct {
	low, high  point
	tokens     bool // throughput is in tokens and not in responses
	rejectedAt int  // the concurrency at which the backend signalled overload, or 0
	raised     bool // the base comes from RaiseTo

	running, waiting int  // as the backend has reported
	replicas         bool // its reports come from several servers
}

// point is the result of one measurement.
type point struct{ inFlight, throughput float64 }

// Explain returns the reason for the current value, for operators.
func (l *Limit) Explain() string {
	reason := l.last.String()
	if l.probe != 0 {
		reason = fmt.Sprintf("testing %d against %d; %s", l.probe, l.baseValue(), reason)
	}
	return reason
}

// Explain returns the reason for the limit of the requests that the backend gets.
func (l *Limits) Explain() string {
	if l.OnlyPlain() {
		return l.Plain.Explain()
	}
	return l.Limit.Explain()
}

func (f finding) String() string {
	unit := "responses/s"
	switch {
	case f.rejectedAt > 0:
		return fmt.Sprintf("the backend was overloaded with %d in flight", f.rejectedAt)
	case f.raised:
		return "the backend has run nearly that many calls at once"
	case f.replicas:
		return "the backend has several replicas behind one address"
	case f.waiting > 0:
		return fmt.Sprintf("the backend reported %d calls running and %d waiting", f.running, f.waiting)
	case f.running > 0:
		return fmt.Sprintf("the backend reported that it can run %d calls at once", f.running)
	case f.low.throughput == 0:
		return "no comparison yet, which needs more requests than the limit allows"
	case f.tokens:
		unit = "tokens/s"
	}
	return fmt.Sprintf("measured %s %s with %.0f in flight, and %s with %.0f",
		formatRate(f.low.throughput), unit, f.low.inFlight, formatRate(f.high.throughput), f.high.inFlight)
}

func formatRate(rate float64) string {
	if rate < 100 {
		return strconv.FormatFloat(rate, 'g', 3, 64)
	}
	return strconv.FormatFloat(rate, 'f', 0, 64)
}
