package cluster

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// candidateSet is an immutable set of possible owners: the members of a roster plus the missing members.
type candidateSet struct {
	roster *Roster
	// version increases with each new set.
	version uint64
	// members is sorted by ID.
	members []Member
	missing []missingMember
	// peerIDs has the IDs of the other members that are not offline.
	peerIDs []string
	// departures lists former members. Other nodes may still consider them members.
	departures []departure
	// expires is when the set must be rebuilt even if the roster is unchanged. Zero means never.
	expires time.Time
}

// missingMember is a member that has dropped out of the roster without announcing it.
//
// Other nodes may still see the member, so it stays a candidate for as long as it responds, and for a grace period after that. A
// probe that finds it dead prunes it.
type missingMember struct {
	member    Member
	until     time.Time
	responded bool // the member has responded since it dropped out
}

// unconfirmed reports whether a member is missing and has not responded since it dropped out.
func (f *candidateSet) unconfirmed(id string) bool {
	return slices.ContainsFunc(f.missing, func(m missingMember) bool { return m.member.ID == id && !m.responded })
}

// departure records a former member in its last known state. The state is Offline if the member announced that it was leaving.
type departure struct {
	member    Member
	at        time.Time
	remaining int // number of members that remained
}

// departureTTL and maxDepartures bound the departure history. A former member may return with its jobs, so the TTL equals the
// default time that a job may wait.
const (
	departureTTL  = 24 * time.Hour
	maxDepartures = 1000
)

func (f *candidateSet) member(id string) (Member, bool) { return findMember(f.members, id) }

func byID(m Member, id string) int { return strings.Compare(m.ID, id) }

// candidateTracker derives the current candidateSet from a view.
//
// mu serializes rebuilds.
type candidateTracker struct {
	view    View
	grace   time.Duration // for a missing member
	current atomic.Pointer[candidateSet]
	mu      sync.Mutex
}

func (s *candidateTracker) get() *candidateSet {
	r, f := s.view.Roster(), s.current.Load()
	if f != nil && f.roster.Epoch == r.Epoch && (f.expires.IsZero() || time.Now().Before(f.expires)) {
		return f
	}
	return s.rebuild("")
}

// markAlive restarts the grace period of a missing member.
func (s *candidateTracker) markAlive(id string) {
	if f := s.current.Load(); f != nil && slices.ContainsFunc(f.missing, func(m missingMember) bool { return m.member.ID == id }) {
		s.rebuild(id)
	}
}

// rebuild publishes the next candidateSet. It restarts the grace period of the missing member whose ID is aliveID, if any.
func (s *candidateTracker) rebuild(aliveID string) *candidateSet {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	r, last := s.view.Roster(), s.current.Load()
	if last == nil {
		last = &candidateSet{roster: r}
	}
	next := &candidateSet{roster: r, version: last.version + 1, members: slices.Clone(r.Members)}
	for _, m := range s.stillMissing(last, aliveID, now) {
		i, there := slices.BinarySearchFunc(next.members, m.member.ID, byID)
		if !there && !slices.Contains(r.Left, m.member.ID) {
			next.members = slices.Insert(next.members, i, m.member)
			next.missing = append(next.missing, m)
			if next.expires.IsZero() || m.until.Before(next.expires) {
				next.expires = m.until
			}
		}
	}
	for _, m := range next.members {
		if m.ID != r.Self.ID && m.State != Offline {
			next.peerIDs = append(next.peerIDs, m.ID)
		}
	}
	next.departures = updateDepartures(last, next, now)
	s.current.Store(next)
	return next
}

// updateDepartures returns the departure history for next. It adds the members that just left, and drops returned members and old
// entries.
func updateDepartures(last, next *candidateSet, now time.Time) []departure {
	list := slices.Clone(last.departures)
	for _, m := range last.members {
		if slices.Contains(next.roster.Left, m.ID) {
			m.State = Offline
		}
		list = append(list, departure{m, now, len(next.members)})
	}
	list = slices.DeleteFunc(list, func(d departure) bool {
		_, back := next.member(d.member.ID)
		return back || now.Sub(d.at) > departureTTL
	})
	return list[max(0, len(list)-maxDepartures):]
}

// hasLeft reports whether a member left gracefully within the given duration.
func (f *candidateSet) hasLeft(id string, within time.Duration) bool {
	return slices.ContainsFunc(f.departures, func(d departure) bool {
		return d.member.ID == id && d.member.State != Active && time.Since(d.at) < within
	})
}

// departedHolders returns the IDs of former members that may hold an item created at since. These are the members for which
// likely is true, and those that died after since, because the item may have been handed off to them. A member that left
// gracefully hands off its items, so it counts only until handoffTime has passed.
func (f *candidateSet) departedHolders(since time.Time, handoffTime time.Duration, likely func(id string) bool) (ids []string) {
	for _, d := range f.departures {
		got := !since.IsZero() && since.Before(d.at) && (d.member.State == Active || time.Since(d.at) < handoffTime)
		if (got || likely(d.member.ID)) && time.Since(d.at) < departureTTL {
			ids = append(ids, d.member.ID)
		}
	}
	return ids
}

// stillMissing returns the members of last that count as missing if the new roster lacks them: the active members, and the
// missing members whose grace period has not ended.
func (s *candidateTracker) stillMissing(last *candidateSet, aliveID string, now time.Time) []missingMember {
	var list []missingMember
	for _, m := range last.missing {
		if m.member.ID == aliveID {
			m.until, m.responded = now.Add(s.grace), true
		}
		if now.Before(m.until) {
			list = append(list, m)
		}
	}
	for _, m := range last.roster.Members {
		if m.State == Active {
			list = append(list, missingMember{member: m, until: now.Add(s.grace)})
		}
	}
	return list
}
