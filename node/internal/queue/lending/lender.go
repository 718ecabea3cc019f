package lending

import "time"

const (
	// Lendable is the part of its share that an idle node lends. The remainder lets a new job start without waiting.
	Lendable = 0.95
	// idleAfter is how long a node must have sent nothing to a host before the node lends its share.
	idleAfter = time.Second
)

// lent is a lease that this node has granted.
type lent struct {
	amount   Amount // the most that the borrower may be using
	until    time.Time
	sequence int64
	wanted   bool // the borrower asked for more in its last request
}

// lend records what a borrower holds of one limit and returns the new grant. The caller holds l.mu.
func (l *Leases) lend(req *request, c claim, now time.Time) Amount {
	a := l.account(c.Key)
	if req.Sequence <= a.lent[req.From].sequence { // a delayed request understates what the borrower holds
		return Amount{}
	}
	var grant Amount
	if c.Want && !l.holding && c.Terms != (Terms{}) && c.Terms == l.cfg.Limits.Terms(c.Key) && l.idle(c.Key, now) {
		grant = a.offer(req.From, c)
	}
	// The borrower keeps using what it holds if the response is lost.
	lease := lent{
		amount: Amount{max(grant.Shares, c.Holding.Shares), max(grant.Slots, c.Holding.Slots)},
		until:  now.Add(lenderTerm), sequence: req.Sequence, wanted: c.Want,
	}
	a.lent[req.From] = lease
	l.settle(c.Key, a, now)
	if grant != (Amount{}) && !l.idle(c.Key, now) { // a job started before the lower limits applied
		lease.amount, grant = c.Holding, Amount{}
		a.lent[req.From] = lease
		l.settle(c.Key, a, now)
	}
	return grant
}

// idle reports whether the node has no current use for a limit.
func (l *Leases) idle(key Key, now time.Time) bool {
	d := l.cfg.Limits.Demand(key)
	return !d.Waiting && d.InFlight == 0 && now.Sub(d.LastUsed) >= idleAfter
}

// offer returns a borrower's equal part of this node's share, as far as other borrowers do not hold that part.
func (a *account) offer(borrower string, c claim) Amount {
	spare := Amount{Lendable, c.Terms.slots()}
	if !c.WantLastSlot {
		spare.Slots--
	}
	var taken Amount
	borrowers := 1
	for id, lease := range a.lent {
		if id == borrower {
			continue
		}
		taken = taken.plus(lease.amount)
		if lease.wanted {
			borrowers++
		}
	}
	return Amount{
		Shares: max(min(spare.Shares/float64(borrowers), spare.Shares-taken.Shares), 0),
		Slots:  max(min((spare.Slots+borrowers-1)/borrowers, spare.Slots-taken.Slots), 0),
	}
}
