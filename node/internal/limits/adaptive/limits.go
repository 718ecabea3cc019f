package adaptive

import "time"

// Limits holds the two limits of one backend: that of model calls and jobs, and that of plain calls. The zero Limits is ready for use.
type Limits struct {
	Limit
	Plain Plain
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
func (l *Limits) OnlyPlain() bool { return l.inFlight == 0 && l.Plain.usedAt.After(l.updated) }

// Basis is what limits the plain calls to a target. That of several backends or nodes is the highest of theirs. Peers exchange the numbers.
type Basis uint8

const (
	// Untried means that no limit is known, and no ping has been answered yet.
	Untried Basis = iota
	// PingsAlone means that no evidence has lately limited the calls, so the nodes need not coordinate.
	PingsAlone
	// OtherLimit means any other limit, configured or learned.
	OtherLimit
)

// Basis returns what the limit rests on.
func (p *Plain) Basis(now time.Time) Basis {
	g := &p.pings
	switch {
	case g.ineligible, now.Before(g.pausedUntil), !p.heldAt.IsZero() && now.Sub(p.heldAt) < memory:
		return OtherLimit
	case g.best > 0:
		return PingsAlone
	}
	return Untried
}
