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
	// Active is the longest time for which a slot is kept for a light user's next call. It is also the time constant of a load.
	Active = 10 * time.Second
	// ShortCall is the duration up to which waiting for a call's slot harms nobody.
	ShortCall = 100 * time.Millisecond

	// alwaysCharged is the lowest MaxCharge. It lets many short calls pass a user who makes one long call at a time.
	alwaysCharged = time.Second
	// memory is how long an idle user is remembered. It covers a heavy user's wait for the next slot.
	memory = 5 * time.Minute
	// maxUsers bounds the number of remembered users.
	maxUsers = 10_000
)

// Ledger holds the users of one target. The zero Ledger is ready for use.
type Ledger struct {
	users       map[string]*User
	recent      list.List // of *User, by their latest start or end, the latest first
	top         load      // the highest demand
	newUsers    int       // with calls in flight, none of which has ended
	newSubjects [2]uint32 // of the latest two first calls

	refreshedAt time.Time // see refreshTop
}

// Call describes a plain call.
type Call struct {
	Subject uint32 // identifies the calls that are like it
	Backend string // to which it is bound, or ""
}

// User is one user's recent calls.
type User struct {
	id       string
	position *list.Element
	latest   Call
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
	wereShort := u.hasHistory() && u.typical() <= ShortCall.Seconds()
	overdue := u.inFlight > 0 && now.Sub(u.load.updated) > ShortCall
	return wereShort && !overdue
}

func (u *User) hasHistory() bool { return u.seconds > 0 }

// CaughtUpSince reports whether the user is without a backlog, or has been at some time after t.
func (u *User) CaughtUpSince(t time.Time) bool { return !u.backlogged || u.caughtUpAt.After(t) }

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
	u.position = l.recent.PushBack(u)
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

// Start records that a call takes a slot. more says whether other calls of the user wait behind it.
func (l *Ledger) Start(u *User, c Call, more bool, now time.Time) {
	l.update(u, now)
	if u.inFlight == 0 && !u.hasHistory() {
		l.newUsers++
		l.newSubjects = [2]uint32{c.Subject, l.newSubjects[0]}
	}
	u.inFlight++
	u.latest, u.backlogged, u.startedAt = c, more, now
}

// End records that a call frees its slot.
func (l *Ledger) End(u *User, took time.Duration, now time.Time) {
	const keep = 0.75
	if !u.hasHistory() {
		l.newUsers--
	}
	seconds := max(took, 1).Seconds()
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

// IsLight reports whether a user is far below an equal share, and is likely to remain so with the given call.
func (l *Ledger) IsLight(u *User, c Call, now time.Time) bool {
	farBelow := len(l.users) > 1 && 2*u.demand(now) < l.top.at(now, 0)
	return farBelow && !l.joinsLongCalls(u, c, now)
}

// MaxCharge returns the most that one call costs a user without a backlog. It is a little more than the other users' mean call, so the
// user waits about one round afterwards.
func (l *Ledger) MaxCharge(u *User, now time.Time) time.Duration {
	if u.typical() <= alwaysCharged.Seconds() {
		return alwaysCharged
	}
	const margin = 1.5
	seconds, loads := 0.0, math.SmallestNonzeroFloat64
	for other := range l.latestUsers {
		if other != u {
			weight := other.load.at(now, other.inFlight)
			seconds += weight * other.typical()
			loads += weight
		}
	}
	return max(time.Duration(margin*seconds/loads*float64(time.Second)), alwaysCharged)
}
