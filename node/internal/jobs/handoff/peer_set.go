package handoff

import (
	"slices"
	"sync"
)

// peerSet holds the IDs of peers that rejected a batch or did not respond. It lives for one Drain only, because a peer that rejects
// a handoff may still serve forwarded requests. The zero value is an empty set. It is safe for concurrent use.
type peerSet struct {
	mu  sync.Mutex // guards ids
	ids []string
}

// add inserts id and reports whether it is new.
func (a *peerSet) add(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.Contains(a.ids, id) {
		return false
	}
	a.ids = append(a.ids, id)
	return true
}

func (a *peerSet) has(id string) bool { return slices.Contains(a.list(), id) }

// list returns the ids in the order in which they were added.
func (a *peerSet) list() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.ids)
}

// clear empties the set.
func (a *peerSet) clear() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ids = nil
}
