package adaptive

import "github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"

// Limits holds the two limits of one backend: that of model calls and jobs, and that of plain calls. The zero Limits is ready for use.
type Limits struct {
	Limit
	Plain congestion.Plain
}

// Slots returns the number of requests that may be in flight, for estimates and for operators.
func (l *Limits) Slots() int {
	if l.OnlyPlain() {
		return l.Plain.Slots()
	}
	return l.Shared()
}

// Shared returns the number of requests that may be in flight, as far as Limit is concerned. A plain call also needs Plain.Admits.
func (l *Limits) Shared() int { return l.Value() + l.Plain.InFlight() }

// Rising reports whether the limit of model calls may yet rise far, so that a wait estimated from it may be far too long.
func (l *Limits) Rising() bool { return !l.settled && !l.OnlyPlain() }

// OnlyPlain reports whether the backend has lately had only plain calls.
func (l *Limits) OnlyPlain() bool { return l.inFlight == 0 && l.Plain.UsedAt().After(l.updated) }

// Plain returns the outcome of a plain call.
func (s Sample) Plain() congestion.Outcome {
	switch {
	case s.Outcome == Served:
		return congestion.Served
	case s.Broke:
		return congestion.Broke
	case s.RateLimited:
		return congestion.RateLimited
	case s.Failed:
		return congestion.Failed
	case s.HungUp:
		return congestion.Abandoned
	}
	return congestion.Unknown
}
