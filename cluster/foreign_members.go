package cluster

import (
	"errors"
	"maps"
	"sync"
)

// foreignMembers records the members that have only ever rejected this node's secret. They belong to another cluster that uses the
// same gossip network or Valkey prefix. The zero value is ready for use. It is safe for concurrent use.
type foreignMembers struct {
	mu   sync.Mutex      // guards byID
	byID map[string]bool // false for a member that has accepted the secret
}

// observe records the outcome of a signed request to a member, and reports whether the member is foreign.
func (f *foreignMembers) observe(id string, err error) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byID == nil {
		f.byID = make(map[string]bool)
	}
	if _, known := f.byID[id]; err == nil || !known && errors.Is(err, errWrongSecret) {
		f.byID[id] = err != nil
	}
	return f.byID[id]
}

// without returns the members and departures of set that are not foreign. It forgets the IDs that set lacks.
func (f *foreignMembers) without(set *candidateSet) *candidateSet {
	f.mu.Lock()
	defer f.mu.Unlock()
	own, listed := new(candidateSet), make(map[string]bool)
	for _, m := range set.members {
		if listed[m.ID] = true; !f.byID[m.ID] {
			own.members = append(own.members, m)
		}
	}
	for _, d := range set.departures {
		if listed[d.member.ID] = true; !f.byID[d.member.ID] {
			d.remaining = max(d.remaining-len(set.members)+len(own.members), 1)
			own.departures = append(own.departures, d)
		}
	}
	maps.DeleteFunc(f.byID, func(id string, _ bool) bool { return !listed[id] })
	return own
}
