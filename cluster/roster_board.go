package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// ErrAlone is the Roster.Unsettled error of a provider that has not started yet.
var ErrAlone = errors.New("member discovery has not started yet")

// Board stores a provider's current membership snapshot (Roster) and notifies waiters when it changes. Providers embed it to
// implement the Roster and Changes methods of View.
type Board struct {
	current atomic.Pointer[Roster]

	// mu serializes edits and guards changed.
	mu      sync.Mutex
	changed chan struct{}
}

// NewBoard returns a Board whose roster is unsettled and contains only self.
func NewBoard(self Member) *Board {
	b := &Board{changed: make(chan struct{})}
	b.current.Store(&Roster{Epoch: 1, Self: self, Members: []Member{self}, Unsettled: ErrAlone})
	return b
}

// Roster returns the current roster.
func (b *Board) Roster() *Roster { return b.current.Load() }

// Changes returns a channel that is closed when the roster's epoch increases.
func (b *Board) Changes() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// Edit calls f with a copy of the roster and then publishes the copy. f may change every field but Epoch, and
// may leave Members unsorted. It must not call the Board. If several members have the same ID, Edit keeps the first, and Self
// takes precedence over all.
func (b *Board) Edit(f func(r *Roster)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.current.Load()
	next := new(*old)
	next.Members = slices.Clone(old.Members)
	f(next)
	next.Members = normalizeMembers(next.Self, next.Members)
	next.Epoch = old.Epoch
	if !old.samePlacement(next) {
		next.Epoch++
		close(b.changed)
		b.changed = make(chan struct{})
	}
	b.current.Store(next)
}

// normalizeMembers adds self to members, sorts them by ID and removes duplicates. self replaces any entry with its ID.
func normalizeMembers(self Member, members []Member) []Member {
	members = slices.Insert(members, 0, self)
	slices.SortStableFunc(members, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return slices.CompactFunc(members, func(a, b Member) bool { return a.ID == b.ID })
}

// samePlacement reports whether both rosters assign every tenant to the same owner.
func (r *Roster) samePlacement(other *Roster) bool {
	return slices.EqualFunc(r.Members, other.Members, Member.equalIgnoringLoad) &&
		r.Self.equalIgnoringLoad(other.Self) && errorText(r.Unsettled) == errorText(other.Unsettled)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
