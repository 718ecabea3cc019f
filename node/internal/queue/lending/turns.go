package lending

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// If a limit has fewer slots than nodes, a lender cannot wait until it is idle. It passes one of its slots around in
// turns, among itself and the borrowers that have work and no other slot:
//
//  1. It chooses the next of them in the order of their IDs, and counts the slot as lent to that one.
//  2. It prompts the borrowers that hold its slots to ask, so they find their grants ended. Each reports when its
//     request has ended too.
//  3. It prompts the chosen borrower, whose turn starts with the grant.
//
// A turn ends early if its holder runs out of work, and continues while no other node wants one.

// turnLength is long enough that passing the slot to another region costs little throughput.
const turnLength = time.Second

// self is the lender among the IDs of those that want a turn.
const self = ""

// turn says who has the slot, or gets it next. The zero value is the lender's turn, which may end at once.
type turn struct {
	holder string
	step   turnStep
	since  time.Time // when it started
}

type turnStep int

const (
	started turnStep = iota
	chosen
	recalled
	offered
)

// contenders returns the sorted IDs of the nodes that want a turn.
func (a *account) contenders(d queue.Demand) (ids []string) {
	if a.terms.Slots() == 0 {
		return nil
	}
	for id, lease := range a.lent {
		if lease.wantsTurn {
			ids = append(ids, id)
		}
	}
	hasWork := d.Waiting || (d.InFlight > 0 && a.turn.holder == self)
	if hasWork && (a.terms.Local.Scarce || len(ids) > 0) {
		ids = append(ids, self)
	}
	slices.Sort(ids)
	return ids
}

// passTurn chooses the next holder if the turn is over. It reports whether any node wants a turn.
func (a *account) passTurn(d queue.Demand, now time.Time) bool {
	ids := a.contenders(d)
	at, stillWants := slices.BinarySearch(ids, a.turn.holder)
	isOver := a.turn.step == started && now.Sub(a.turn.since) >= turnLength
	switch {
	case len(ids) == 0:
		a.turn = turn{}
	case !stillWants:
		a.turn = turn{holder: ids[at%len(ids)], step: chosen}
	case isOver && len(ids) > 1:
		a.turn = turn{holder: ids[(at+1)%len(ids)], step: chosen}
	case a.turn.step == started && !a.hasSlotForTurn():
		a.turn.step = chosen // the slot was lent while no node wanted a turn
	}
	return len(ids) > 0
}

// hasSlotForTurn reports whether the other borrowers leave a slot for the holder of the turn.
func (a *account) hasSlotForTurn() bool {
	free := a.terms.Slots()
	for id, lease := range a.lent {
		if id != a.turn.holder {
			free -= lease.amount.Slots
		}
	}
	return free > 0
}

// turnIsReady reports whether the slot of the turn is free of the requests of all but its holder.
func (a *account) turnIsReady() bool {
	return a.hasSlotForTurn() && (a.turn.holder == self || a.current.Excess == 0)
}

// lentTo returns what a borrower may be using, and the slot of its turn.
func (a *account) lentTo(id string) Amount {
	amount := a.lent[id].amount
	if id == a.turn.holder {
		amount.Slots = max(amount.Slots, 1)
	}
	return amount
}

// announceTurn takes the next step toward the start of a turn.
func (l *Leases) announceTurn(key Key, a *account, now time.Time) {
	t := &a.turn
	switch {
	case t.step == started:
	case t.step == chosen && !a.hasSlotForTurn():
		t.step = recalled
		for id, lease := range a.lent {
			if lease.amount.Slots > 0 {
				l.prompt(id, key)
			}
		}
	case !a.turnIsReady():
	case t.holder == self:
		t.step, t.since = started, now
	case t.step != offered:
		t.step = offered
		l.prompt(t.holder, key)
	}
}

// grantTurn adds the slot to a borrower's grant if it is that borrower's turn.
func (a *account) grantTurn(id string, grant Amount, now time.Time) Amount {
	if id != a.turn.holder || !a.turnIsReady() {
		return grant
	}
	if a.turn.step != started {
		a.turn.step, a.turn.since = started, now
	}
	lease := a.lent[id]
	lease.amount = a.lentTo(id)
	a.lent[id] = lease
	grant.Slots = max(grant.Slots, 1)
	return grant
}

// lacksOwnSlot reports whether this node can send only with a borrowed slot.
func (a *account) lacksOwnSlot() bool {
	own := a.terms.Slots()
	if own == 0 && a.applied.NoTurns {
		return false
	}
	return a.terms.Local.Scarce && a.applied.Lent.Slots >= own
}

// firstLender returns the lowest ID among the lenders that have granted a slot, or "".
func (a *account) firstLender() (first string) {
	for id, lease := range a.borrowed {
		if lease.granted.Slots > 0 && (first == "" || id < first) {
			first = id
		}
	}
	return first
}

// wantsTurn reports whether this node asks a lender for a turn. Once it has a slot, it leaves the other lenders' turns
// to the nodes that have none.
func (a *account) wantsTurn(lender string) bool {
	if !a.lacksOwnSlot() {
		return false
	}
	if first := a.firstLender(); first != "" {
		return first == lender && (a.current.Waiting || a.current.InFlight > 0)
	}
	return a.current.Waiting
}

// getsNoTurns reports whether the node must keep a slot of its own, because it cannot count on a turn.
func (a *account) getsNoTurns(now time.Time) bool {
	patience := memberPatience
	if a.terms.Regions > 1 {
		patience = regionPatience
	}
	switch {
	case !a.terms.Local.Scarce:
		return false
	case now.Before(a.v0130Until):
		return true
	}
	return a.terms.Slots() == 0 && now.Sub(a.lenderSeenAt) >= patience
}
