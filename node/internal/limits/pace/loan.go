package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Loan is what this node has borrowed from other nodes or, if negative, lent to them. It changes only limits that are divided.
//
// Borrowing raises the node's limits. Lending only delays dispatches. A node with work gets its share back at once, so estimates,
// slow start and throttles are based on the whole share.
type Loan struct {
	Shares float64 // equal shares of the rate and the cost budget; must be greater than -1
	Slots  int     // concurrency slots; a node that has lent all its slots starts no dispatch
	Hold   bool    // start no dispatch, because the node has no record of what it has lent
	// Unavailable is a number of slots that cannot be used for a moment. Like lent slots, they do not count in estimates. It applies
	// even to a limit that is not divided.
	Unavailable int
	// Usable, unless 0, replaces the concurrency limit in all but estimates, because the caller finds a slot for each job.
	Usable int
	// Watcher, unless nil, is called when new settings leave too many dispatches in flight. With Scarce, it is also
	// called when a dispatch ends, and when one finds that the node has no slot at all.
	Watcher Watcher
	Scarce  bool
}

// Watcher follows the use of slots that other nodes may need. Its values must be comparable.
type Watcher interface {
	// SlotsChanged must not block, because the caller holds locks.
	SlotsChanged()
}

// lentPart is the part of a node's share that other nodes may be using.
type lentPart struct {
	rate, cost float64 // fractions below 1
	slots      int
	unknown    bool    // any part may be lent
	usable     int     // Loan.Usable
	turns      Watcher // nil unless Loan.Scarce
}

// lent returns the part of this node's share that is lent.
func (s Settings) lent() lentPart {
	loan := s.Parts.Loan
	l := lentPart{unknown: loan.Hold, slots: loan.Unavailable, usable: loan.Usable}
	if loan.Scarce {
		l.turns = loan.Watcher
	}
	if s.Parts.RPS > 1 {
		l.rate = max(-loan.Shares, 0)
	}
	if s.Parts.Cost > 1 {
		l.cost = max(-loan.Shares, 0)
	}
	if s.Parts.MaxConcurrent > 1 {
		l.slots += max(-loan.Slots, 0)
	}
	return l
}

// reportTurn calls the Watcher if the nodes take turns at the slots.
func (l *lentPart) reportTurn() {
	if l.turns != nil {
		l.turns.SlotsChanged()
	}
}

// keptRPS returns the configured rate without the lent part.
func (b *Budget) keptRPS() float64 { return b.settings.RPS * (1 - b.lent.rate) }

// keptSlots returns the configured concurrency limit without the lent part.
func (b *Budget) keptSlots() int { return max(b.settings.MaxConcurrent-b.lent.slots, 0) }

// usableRate is Rate, capped by what the node has not lent and by an outage.
func (b *Budget) usableRate() float64 { return b.outage.Limit(b.learned.rps(b.keptRPS())) }

// usableSlots is MaxConcurrent with the spare slot beside background flows, capped by what the node has not lent. It may be 0.
func (b *Budget) usableSlots() int {
	if b.lent.unknown {
		return 0
	}
	if b.lent.usable > 0 {
		return b.lent.usable
	}
	if direct := b.uncountedDirect(); direct > 0 {
		return int(b.learned.concurrency.apply(float64(b.keptSlots() + direct)))
	}
	return min(b.slots((*adaptive.Limits).ValueWithSpare), b.keptSlots())
}

// debtLimit converts a limit on the cost debt at the node's whole share to the same cost at the current rate.
func (t *Target[T]) debtLimit(d time.Duration) time.Duration {
	return time.Duration(float64(d) / (1 - t.budget.lent.cost))
}

// Excess returns the number of dispatches in flight beyond this node's part of the configured concurrency limit.
func (b *Budget) Excess() int { return max(b.inFlight-b.uncountedDirect()-b.keptSlots(), 0) }

// LastUsed returns when a dispatch last started or ended, or the zero time if none has.
func (b *Budget) LastUsed() time.Time { return b.lastUsed }

// Started returns the number of dispatches so far.
func (b *Budget) Started() uint64 { return b.started }

// Advance drains the rate limit and the cost budget up to now. After Advance, a Configure with other rates has no effect on the
// time before now.
func (t *Target[T]) Advance(now time.Time) {
	t.budget.advance(now)
	if t.meter == nil {
		return
	}
	for _, c := range [...]*costBucket{&t.meter.starts, &t.meter.sends} {
		c.level, c.updated = c.levelAt(t.costRate(), now), ratemath.Later(c.updated, now)
	}
}
