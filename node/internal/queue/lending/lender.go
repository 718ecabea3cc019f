package lending

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

const (
	// Lendable is the part of its share that an idle node lends. The remainder lets a new job start without waiting.
	Lendable = 0.95
	// lendableToOwner replaces Lendable for the owner of a route, which sends all of its calls.
	lendableToOwner = 0.999
	// idleAfter is how long a node must have sent nothing to a host before the node lends all of that.
	idleAfter = time.Second
	// useTicks is the number of ticks over which a node measures its rate, and headroom the multiple of it that it keeps.
	useTicks = 8
	headroom = 1.5
	// manySlots is the share of which a node keeps one slot until a route's owner needs it, so that an upload starts at once.
	manySlots = 4
)

// need ranks the borrowers of a limit. Only those of the highest rank get a grant.
type need int

const (
	noNeed      need = iota
	standbyNeed      // the owner of a route, whose own share is enough at present
	foreignNeed      // a node of another region
	localNeed
)

// lent is a lease that this node has granted.
type lent struct {
	amount    Amount // the most that the borrower may be using
	until     time.Time
	sequence  int64
	need      need // in the borrower's last request
	wantsTurn bool
	orphans   int // the part of amount.Slots that the borrower has never been granted
}

// lendable returns the largest part of its rate that a node lends.
func (t Terms) lendable() float64 {
	if t.Local.Lenient {
		return lendableToOwner
	}
	return Lendable
}

// need returns the rank of one of the request's claims.
func (r *request) need(c claim) need {
	switch {
	case !c.Want:
		return noNeed
	case r.Region != "":
		return foreignNeed
	case c.Standby:
		return standbyNeed
	}
	return localNeed
}

// divides reports whether the sender has a part in the slots of a limit, for which this node has these terms.
func (r *request) divides(t Terms) bool {
	hasSlots := t.MaxConcurrent > 0 || t.Backends != 0
	return hasSlots && (r.Region == "" || t.Regions > 1)
}

// lend records what a borrower holds of one limit and returns the new grant. The caller holds l.mu.
func (l *Leases) lend(req *request, c claim, now time.Time) Amount {
	a := l.account(c.Key)
	id := nodeID(req.Region, req.From)
	if req.Sequence <= a.lent[id].sequence { // a delayed request understates what the borrower holds
		return Amount{}
	}
	lease := lent{until: now.Add(lenderTerm), sequence: req.Sequence, need: req.need(c)}
	terms := l.cfg.Limits.Terms(c.Key)
	c.Terms.Local = terms.Local
	if c.Terms != terms || terms == (Terms{}) {
		lease.need = noNeed
	}
	if req.divides(terms) { // a slot is the same under any terms
		lease.wantsTurn = c.WantTurn && terms.MaxConcurrent > 0 && !l.holding
		if c.Orphans > 0 {
			lease.orphans = min(c.Orphans, max(l.cfg.Limits.Gained(c.Key), a.lent[id].orphans))
			c.Holding.Slots += lease.orphans
		}
	}
	var grant Amount
	if lease.need != noNeed && !l.holding {
		grant = a.offer(id, lease.need, l.spareFor(c, lease.need, now))
	}
	// The borrower keeps using what it holds if the response is lost.
	lease.amount = Amount{max(grant.Shares, c.Holding.Shares), max(grant.Slots, c.Holding.Slots)}
	a.lent[id] = lease
	l.settle(c.Key, a, now)
	if grant == (Amount{}) {
		return a.grantTurn(id, grant, now)
	}
	// A job may have started before the lower limits applied.
	if left := l.spareFor(c, lease.need, now); left.Shares < grant.Shares || max(left.Slots, 0) < grant.Slots {
		grant = Amount{}
		lease.amount = c.Holding
		a.lent[id] = lease
		l.settle(c.Key, a, now)
	}
	return a.grantTurn(id, grant, now)
}

// spareFor returns what this node can lend to all borrowers like that of a claim together.
func (l *Leases) spareFor(c claim, n need, now time.Time) Amount {
	d := l.cfg.Limits.Demand(c.Key)
	if !idle(d, now) {
		if n == standbyNeed {
			return Amount{}
		}
		return l.accounts[c.Key].unused(c.Terms, d)
	}
	spare := Amount{Lendable, c.Terms.Slots()}
	if c.Owner {
		spare.Shares = c.Terms.lendable()
	}
	keepsSlot := n == foreignNeed && !c.Terms.Local.Scarce && (c.Terms.Local.KeepsSlot || l.owned[c.Key])
	keepsSlot = keepsSlot || n == standbyNeed && c.Terms.Local.Lenient && spare.Slots >= manySlots
	if keepsSlot || !c.WantLastSlot {
		spare.Slots--
	}
	return spare
}

// recallStandby prompts the owners of routes that hold a lease on standby, if this node or another borrower needs it.
func (l *Leases) recallStandby(key Key, a *account, now time.Time) {
	isNeeded := !idle(a.current, now)
	for _, lease := range a.lent {
		isNeeded = isNeeded || lease.need > standbyNeed
	}
	for id, lease := range a.lent {
		if isNeeded && lease.need == standbyNeed && lease.amount != (Amount{}) {
			l.prompt(id, key)
		}
	}
}

// idle reports whether the node has no current use for a limit.
func idle(d queue.Demand, now time.Time) bool {
	return !d.Waiting && d.InFlight == 0 && now.Sub(d.LastUsed) >= idleAfter
}

// observe records the node's demand at a tick.
func (a *account) observe(d queue.Demand) {
	if d.Started < a.demand.Started { // the queue has forgotten the host
		a.started = nil
	}
	a.demand = d
	a.started = append(a.started[max(len(a.started)-useTicks, 0):], d.Started)
}

// unused returns the part of its share that a node with light traffic can do without.
func (a *account) unused(t Terms, d queue.Demand) Amount {
	span := time.Duration(len(a.started)-1) * tick
	if d.Waiting || !t.Local.Partial || span < idleAfter {
		return Amount{}
	}
	spare := Amount{Lendable, max(t.Slots()-2*d.InFlight-1, 0)}
	if t.RPS > 0 {
		rate := float64(a.demand.Started-a.started[0]+1) / span.Seconds()
		share := t.RPS / float64(t.Nodes*max(t.Regions, 1))
		spare.Shares = min(max(1-headroom*rate/share, 0), Lendable)
	}
	return spare
}

// usesOwnShare reports whether the node's traffic might wait if it had no leases.
func (a *account) usesOwnShare(now time.Time) bool {
	return !idle(a.demand, now) && (a.demand.InFlight >= a.terms.Slots() || a.unused(a.terms, a.demand).Shares == 0)
}

// offer returns a borrower's equal part of spare, as far as other borrowers do not hold that part.
func (a *account) offer(borrower string, n need, spare Amount) Amount {
	var taken Amount
	borrowers := 1
	for id, lease := range a.lent {
		switch {
		case id == borrower:
			continue
		case lease.need > n:
			return Amount{}
		case lease.need == n:
			borrowers++
		}
		taken = taken.plus(a.lentTo(id))
	}
	return Amount{
		Shares: max(min(spare.Shares/float64(borrowers), spare.Shares-taken.Shares), 0),
		Slots:  max(min((spare.Slots+borrowers-1)/borrowers, spare.Slots-taken.Slots), 0),
	}
}
