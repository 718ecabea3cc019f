package timeshare

import "time"

const (
	// keptSlotTime is how long a light user's call counts as using the kept slot. After that another one is kept.
	keptSlotTime = time.Second
	// callsPerKeep is how many of its calls a user gives up, at most, so that one call of a light user need not wait.
	callsPerKeep = 4
	// recentUsers is how many users a decision looks at. Where more are served within Active, a slot is soon free anyway.
	recentUsers = 128
)

// Slots counts the slots of the backends that may serve a call.
type Slots struct {
	Total, Free int
	// Spare is the part of Free that adaptive limits have added for light users. Keeping it costs no throughput.
	Spare int
}

// AreLast reports whether the free slots are so few that they may be kept for light users.
func (s Slots) AreLast() bool {
	few := s.Free > 0 && s.Free <= max(s.Spare, 1)
	return few && s.Total > 1
}

// MustLeaveSlot reports whether a user's call must leave the free slots to light users.
func (l *Ledger) MustLeaveSlot(u *User, c Call, slots Slots, now time.Time) bool {
	if !slots.AreLast() || u.hasShortCalls(now) {
		return false
	}
	if u.hasHistory() && l.newUsersCrowdOut(slots) {
		return false
	}
	l.refreshTop(now)
	equalShare := max(l.top.at(now, 0), float64(u.inFlight)) // the load of a burst lags behind
	isLight := func(u *User) bool { return 2*u.demand(now) < equalShare && 2*u.inFlight < slots.Total }
	if isLight(u) && !l.joinsLongCalls(u, c, now) {
		return false
	}
	if slots.Spare > 0 {
		return true
	}
	wanted := false
	for other := range l.latestUsers {
		if c.Backend != "" && other.latest.Backend != c.Backend {
			continue
		}
		justStarted := other.inFlight > 0 && now.Sub(other.startedAt) < keptSlotTime
		isExpected := now.Sub(other.caughtUpAt) < u.keepsSlotFor(now)
		switch {
		case justStarted && other.hasShortCalls(now), justStarted && isLight(other):
			return false // the kept slot is in use, and keeping a second one could starve u
		case isExpected && isLight(other):
			wanted = true
		}
	}
	return wanted
}

// newUsersCrowdOut reports whether new users hold half the slots, and the last two have made different calls. All of them then count as
// light, so a stream of them would take each slot that another user leaves.
func (l *Ledger) newUsersCrowdOut(slots Slots) bool {
	return 2*l.newUsers >= slots.Total && l.newSubjects[0] != l.newSubjects[1]
}

// keepsSlotFor returns how long after a light user's call the user leaves a slot free. The shorter its own calls are, the less waiting
// that saves.
func (u *User) keepsSlotFor(now time.Time) time.Duration {
	if !u.hasHistory() {
		return Active
	}
	call := time.Duration(u.typical() * float64(time.Second))
	if u.inFlight > 0 {
		call = max(call, now.Sub(u.startedAt))
	}
	return min(callsPerKeep*call, Active)
}

// joinsLongCalls reports whether a user's first call is like a running one that may be long. Every new user has a low load, so a crowd of
// them would otherwise take the kept slot.
func (l *Ledger) joinsLongCalls(u *User, c Call, now time.Time) bool {
	if u.hasHistory() {
		return false
	}
	for other := range l.latestUsers {
		runsSameCall := other.inFlight > 0 && other.latest.Subject == c.Subject
		if runsSameCall && !other.hasShortCalls(now) {
			return true
		}
	}
	return false
}

// refreshTop includes the running calls in the highest demand, which otherwise changes only when a call starts or ends.
func (l *Ledger) refreshTop(now time.Time) {
	if now.Sub(l.refreshedAt) < ShortCall {
		return
	}
	top := l.top.at(now, 0)
	for u := range l.latestUsers {
		top = max(top, u.demand(now))
	}
	l.top, l.refreshedAt = load{top, now}, now
}

// latestUsers iterates over the users whose calls have started or ended last.
func (l *Ledger) latestUsers(yield func(*User) bool) {
	e := l.recent.Front()
	for range min(l.recent.Len(), recentUsers) {
		if !yield(e.Value.(*User)) {
			return
		}
		e = e.Next()
	}
}
