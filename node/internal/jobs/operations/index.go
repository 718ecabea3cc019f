package operations

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// index finds the operations that may cover a job. The zero value is empty. It is safe for concurrent use.
type index struct {
	size atomic.Int64 // covering takes no lock while it is 0, as it is in a healthy fleet

	mu     sync.RWMutex // guards the maps
	byID   map[string]*entry
	byKey  map[indexKey][]*entry
	counts map[string]int // by user
}

// indexKey is the job of an operation about one, and else its user, who may be empty.
type indexKey struct {
	job  job.ID
	user string
}

func keyOf(r Request) indexKey {
	if !r.Job.IsZero() {
		return indexKey{job: r.Job}
	}
	return indexKey{user: r.User}
}

// add adds an operation that the index lacks.
func (x *index) add(op *entry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byID == nil {
		x.byID, x.byKey = make(map[string]*entry), make(map[indexKey][]*entry)
		x.counts = make(map[string]int)
	}
	key := keyOf(op.Request)
	x.byID[op.ID], x.byKey[key] = op, append(x.byKey[key], op)
	x.counts[op.Request.User]++
	x.size.Add(1)
}

func (x *index) remove(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	op := x.byID[id]
	if op == nil {
		return
	}
	delete(x.byID, id)
	key := keyOf(op.Request)
	x.byKey[key] = slices.DeleteFunc(x.byKey[key], func(other *entry) bool { return other == op })
	if len(x.byKey[key]) == 0 {
		delete(x.byKey, key)
	}
	x.counts[op.Request.User]--
	if x.counts[op.Request.User] == 0 {
		delete(x.counts, op.Request.User)
	}
	x.size.Add(-1)
}

// countOf returns the number of operations that name a user, who may be empty.
func (x *index) countOf(user string) int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.counts[user]
}

func (x *index) empty() bool { return x.size.Load() == 0 }

// get returns an operation, or nil.
func (x *index) get(id string) *entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.byID[id]
}

// all returns the operations, oldest first.
func (x *index) all() []*entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.SortedFunc(maps.Values(x.byID), compareEntries)
}

// under returns the operations with a key.
func (x *index) under(key indexKey) []*entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Clone(x.byKey[key])
}

// covering returns the operations that cover a job, oldest first.
func (x *index) covering(j *job.Job) (found []*entry) {
	if x.empty() {
		return nil
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, key := range []indexKey{{job: j.ID}, {user: j.Request.UserID}, {}} {
		for _, op := range x.byKey[key] {
			if op.covers(j) {
				found = append(found, op)
			}
		}
	}
	slices.SortFunc(found, compareEntries)
	return slices.Compact(found)
}
