package congestion

import "time"

// UsedAt returns when a call last started or ended.
func (p *Plain) UsedAt() time.Time { return p.usedAt }

// Ineligible reports whether the backend has turned out to be one that must not get pings.
func (p *Plain) Ineligible() bool { return p.pings.ineligible }

// InFlight returns the number of calls in flight.
func (p *Plain) InFlight() int { return len(p.running) }

// Slots returns the number of calls that may be in flight now, for estimates and for operators. Admits decides about a call.
func (p *Plain) Slots() int {
	free := max(p.limit.value, 1) - p.calls[ordinary]
	if p.limit.value == 0 {
		free = Initial
	}
	if p.ceiling.value > 0 {
		free = min(free, p.ceiling.value-p.total())
	}
	if k := p.bindingKind(); k != nil {
		free = min(free, k.limit.value-k.kin())
	}
	return max(len(p.running)+free, 1)
}

// bindingKind returns the busiest kind if it has a limit of its own, and otherwise nil.
func (p *Plain) bindingKind() *kindState {
	if k := p.busiestKind(); k != nil && k.limit.state != open {
		return k
	}
	return nil
}

// busiestKind returns the kind that has over half of the ordinary calls, or nil.
func (p *Plain) busiestKind() *kindState {
	for _, k := range p.kinds {
		if 2*k.calls[ordinary] > p.calls[ordinary] {
			return k
		}
	}
	return nil
}

// Explain returns the reason for the current value, for operators.
func (p *Plain) Explain() string {
	switch {
	case p.doubt.drains(p.reviewedAt):
		return "the first probes were slow, so the node lets the backend's queue drain"
	case p.ceiling.value > 0 && (p.limit.state == open || p.ceiling.value <= p.limit.value):
		return "the backend fails requests with more in flight"
	case p.bindingKind() != nil:
		return "the busiest kind of request gets slower with more in flight"
	case p.limit.state != open && p.limit.by == fromPings:
		return "the backend answers probes late with more in flight"
	case p.limit.state != open:
		return "requests get slower with more in flight"
	}
	return "the backend has not been slower under load, so the limit rises with the demand"
}

// Basis is what limits the plain calls to a target. That of several backends or nodes is the highest of theirs. Peers exchange the numbers.
type Basis uint8

const (
	// Untried means that no limit is known, and the target has not yet responded to a ping, or to a call if it
	// gets no pings.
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
