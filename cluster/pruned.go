package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// prunedSet holds the members that are temporarily skipped. An entry lapses when its member leaves or changes in anything but
// load.
//
// mu guards entries. count mirrors len(entries), so that readers take no lock while the set is empty.
type prunedSet struct {
	ttl   time.Duration
	count atomic.Int64

	mu      sync.Mutex
	entries map[string]prunedEntry
}

// prunedEntry is a pruned member and the time at which it stops being skipped.
type prunedEntry struct {
	member  Member
	expires time.Time
}

func newPrunedSet(ttl time.Duration) prunedSet {
	return prunedSet{ttl: ttl, entries: make(map[string]prunedEntry)}
}

// add prunes m and reports whether m was newly pruned.
func (p *prunedSet) add(m Member) (fresh bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, there := p.entries[m.ID]
	p.entries[m.ID] = prunedEntry{m, time.Now().Add(p.ttl)}
	p.count.Store(int64(len(p.entries)))
	return !there
}

// extend restarts the TTL of a member that is still pruned.
func (p *prunedSet) extend(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e, there := p.entries[id]; there {
		p.entries[id] = prunedEntry{e.member, time.Now().Add(p.ttl)}
	}
}

func (p *prunedSet) remove(id string) {
	if p.count.Load() == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.entries, id)
	p.count.Store(int64(len(p.entries)))
}

// has reports whether m is pruned.
func (p *prunedSet) has(m Member) bool {
	if p.count.Load() == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	e, there := p.entries[m.ID]
	return there && e.appliesTo(m, time.Now())
}

// appliesTo reports whether the entry is unexpired and m is unchanged since it was pruned.
func (e prunedEntry) appliesTo(m Member, now time.Time) bool {
	return m.equalIgnoringLoad(e.member) && now.Before(e.expires)
}

// ids returns the sorted IDs of the pruned members and deletes lapsed entries.
func (p *prunedSet) ids(f *candidateSet) []string {
	if p.count.Load() == 0 {
		return nil
	}
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []string
	for id, e := range p.entries {
		if m, there := f.member(id); there && e.appliesTo(m, now) {
			list = append(list, id)
		} else {
			delete(p.entries, id)
		}
	}
	p.count.Store(int64(len(p.entries)))
	slices.Sort(list)
	return list
}
