// Package timeshare follows how much of a backend's time each user has had lately, and decides when the last free slot is kept for a
// light user.
//
// A fair queue gives a light user the next slot that becomes free, which can take as long as another user's request. Only an idle slot
// avoids that wait. It costs throughput, so it is kept only while a light user is active, and only from users whose calls are long.
//
// A user's load is the number of slots that the user has held, as a moving average. The fair queue gives every user with a backlog the
// same time, so the highest load is what an equal share amounts to. A light user has less than half of it.
//
// The package has no clock, goroutine or lock.
package timeshare

import (
	"container/list"
	"math"
	"strings"
	"time"
)

const (
	// Active is how long after a light user's call a slot is kept for the next one. It is also the time constant of a load.
	Active = 10 * time.Second
	// ShortCall is the duration up to which waiting for a call's slot harms nobody.
	ShortCall = 100 * time.Millisecond

	// keptSlotTime is how long a light user's call counts as using the kept slot. After that another one is kept.
	keptSlotTime = time.Second
	// memory is how long an idle user is remembered. It covers a heavy user's wait for the next slot.
	memory = 5 * time.Minute
	// maxUsers bounds the number of remembered users.
	maxUsers = 10_000
	// recentUsers is how many users a decision looks at. Where more are served within Active, a slot is soon free anyway.
	recentUsers = 64
)

// Ledger holds the users of one target. The zero Ledger is ready for use.
type Ledger struct {
	users  map[string]*User
	recent list.List // of *User, by their latest start or end, the latest first
	top    load      // the highest demand
}

// User is one user's recent calls.
type User struct {
	id       string
	position *list.Element
	backend  string // to which the latest call was bound, or ""
	inFlight int
	load     load
	// seconds and squares are decaying sums over the durations of calls.
	seconds, squares float64

	startedAt  time.Time
	backlogged bool      // more calls were waiting at the latest start
	caughtUpAt time.Time // when a call last ended without a backlog
}

// load is a moving average of a number of slots.
type load struct {
	value   float64
	updated time.Time
}

// at returns the load at now, if the given number of slots has been held since its update.
func (l load) at(now time.Time, held int) float64 {
	decay := math.Exp(-now.Sub(l.updated).Seconds() / Active.Seconds())
	return l.value*decay + float64(held)*(1-decay)
}

// typical returns the duration, in seconds, of the calls that take most of the user's time. It returns 0 before the first has ended.
func (u *User) typical() float64 { return u.squares / max(u.seconds, math.SmallestNonzeroFloat64) }

// demand returns the load with one more typical call. A user of long calls thus does not become light by waiting.
func (u *User) demand(now time.Time) float64 {
	return u.load.at(now, u.inFlight) + min(u.typical()/Active.Seconds(), 1)
}

// hasShortCalls reports whether the user's calls have been short, and none has been running for longer.
func (u *User) hasShortCalls(now time.Time) bool {
	overdue := u.inFlight > 0 && now.Sub(u.load.updated) > ShortCall
	return u.seconds > 0 && u.typical() <= ShortCall.Seconds() && !overdue
}

// User returns the record of a user, and creates it if needed.
func (l *Ledger) User(id string, now time.Time) *User {
	if u := l.users[id]; u != nil {
		return u
	}
	if l.users == nil {
		l.users = make(map[string]*User)
	}
	l.forget(now)
	u := &User{id: strings.Clone(id), load: load{updated: now}} // id may be a substring of a large request
	u.position = l.recent.PushFront(u)
	l.users[u.id] = u
	return u
}

func (l *Ledger) forget(now time.Time) {
	for e := l.recent.Back(); e != nil; e = l.recent.Back() {
		u := e.Value.(*User)
		if len(l.users) < maxUsers && now.Sub(u.load.updated) < memory {
			return
		}
		l.recent.Remove(e)
		delete(l.users, u.id)
	}
}

// Start records that a call takes a slot. backend is the one to which the call is bound, or "". more says whether other calls of the
// user wait behind it.
func (l *Ledger) Start(u *User, backend string, more bool, now time.Time) {
	l.update(u, now)
	u.inFlight++
	u.backend, u.backlogged, u.startedAt = backend, more, now
}

// End records that a call frees its slot.
func (l *Ledger) End(u *User, took time.Duration, now time.Time) {
	const keep = 0.75
	seconds := took.Seconds()
	u.seconds, u.squares = keep*u.seconds+seconds, keep*u.squares+seconds*seconds
	l.update(u, now)
	u.inFlight--
	if !u.backlogged {
		u.caughtUpAt = now
	}
}

func (l *Ledger) update(u *User, now time.Time) {
	u.load = load{u.load.at(now, u.inFlight), now}
	l.top = load{max(l.top.at(now, 0), u.demand(now)), now}
	l.recent.MoveToFront(u.position)
}

// IsLight reports whether a user is far below an equal share.
func (l *Ledger) IsLight(u *User, now time.Time) bool {
	return len(l.users) > 1 && 2*u.demand(now) < l.top.at(now, 0)
}

// MustLeaveSlot reports whether a user's call must leave the last free one of the given number of slots to a light user. backend is
// as for Start.
func (l *Ledger) MustLeaveSlot(u *User, backend string, slots int, now time.Time) bool {
	equalShare := max(l.top.at(now, 0), float64(u.inFlight)) // the load of a burst lags behind
	isLight := func(u *User) bool { return 2*u.demand(now) < equalShare && 2*u.inFlight < slots }
	mayUseSlot := func(u *User) bool { return u.hasShortCalls(now) || isLight(u) }
	if slots < 2 || mayUseSlot(u) {
		return false
	}
	wanted := false
	for e, seen := l.recent.Front(), 0; e != nil && seen < recentUsers; e, seen = e.Next(), seen+1 {
		other := e.Value.(*User)
		if backend != "" && other.backend != backend {
			continue
		}
		justStarted := other.inFlight > 0 && now.Sub(other.startedAt) < keptSlotTime
		if justStarted && mayUseSlot(other) { // the kept slot is in use, and keeping a second one could starve u
			return false
		}
		if now.Sub(other.caughtUpAt) < Active && isLight(other) {
			wanted = true
		}
	}
	return wanted
}
