package adaptive

import "time"

// Limits holds the two limits of one backend: that of model calls and jobs, and that of plain calls. The zero Limits is ready for use.
type Limits struct {
	Limit
	Plain Plain
}

// Slots returns the number of requests that may be in flight. If both kinds are, the next one must fit both limits.
func (l *Limits) Slots() int {
	switch {
	case l.onlyPlain():
		return l.Plain.Slots()
	case l.Plain.InFlight() == 0:
		return l.Value()
	}
	return min(l.Value()+l.Plain.InFlight(), l.Plain.Slots()+l.inFlight)
}

func (l *Limits) onlyPlain() bool { return l.inFlight == 0 && l.Plain.search.updated.After(l.updated) }

// Done records the end of a request of either kind.
func (l *Limits) Done(t Ticket, s Sample, now time.Time) {
	if t.plain {
		l.Plain.done(t, s, now)
	} else {
		l.Limit.Done(t, s, now)
	}
}

// Basis is what limits the plain calls to a target. That of several backends or nodes is the highest of theirs. Peers exchange the numbers.
type Basis uint8

const (
	// Untried means that no limit is known, and no ping has been answered yet.
	Untried Basis = iota
	// PingsAlone means that only pings limit the calls. Pings show the load of all nodes, so the nodes need not coordinate.
	PingsAlone
	// OtherLimit means any other limit, configured or learned.
	OtherLimit
)

// Basis returns what the limit rests on.
func (p *Plain) Basis(now time.Time) Basis {
	g := &p.pings
	switch {
	case g.ineligible, g.pausedUntil.Sub(now) > slowInterval, p.Searching() && now.Sub(p.filledAt) < memory:
		return OtherLimit
	case g.best > 0:
		return PingsAlone
	}
	return Untried
}
