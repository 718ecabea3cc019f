package keylookup

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// cacheTTL is how long the cache lasts. It bounds the effect of a peer that accepted a user's jobs without reaching this node.
	cacheTTL = 30 * time.Second
	// maxCachedUsers bounds the cache to a few megabytes.
	maxCachedUsers = 1 << 14
)

// userTable tracks the submissions in progress, and caches which peers have jobs of each user. A peer looks up a key before it
// accepts a user's job, and that lookup evicts the user here.
type userTable struct {
	seed maphash.Seed // users are hashed, so that long IDs take no memory

	mu      sync.Mutex // guards the fields below
	keys    map[job.Key]int
	active  map[string]int // the number of submissions in progress, by user
	cache   map[uint64]*cacheEntry
	expires time.Time
}

// cacheEntry holds one user's holders. A round that overlaps an eviction stores its result in the evicted entry, where no later
// submission finds it.
type cacheEntry struct{ holders atomic.Pointer[holders] }

func (e *cacheEntry) store(h holders) { e.holders.Store(&h) }

// load returns nil if the peers have not been asked yet.
func (e *cacheEntry) load() holders {
	if h := e.holders.Load(); h != nil {
		return *h
	}
	return nil
}

func newUserTable() *userTable {
	return &userTable{seed: maphash.MakeSeed(), keys: make(map[job.Key]int), active: make(map[string]int)}
}

// begin records a submission until done is called, and returns its user's cache entry.
func (t *userTable) begin(key job.Key) (_ *cacheEntry, done func()) {
	now, user := time.Now(), maphash.String(t.seed, key.UserID)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys[key]++
	t.active[key.UserID]++
	if !now.Before(t.expires) || len(t.cache) >= maxCachedUsers {
		t.cache, t.expires = make(map[uint64]*cacheEntry), now.Add(cacheTTL)
	}
	if t.cache[user] == nil {
		t.cache[user] = new(cacheEntry)
	}
	return t.cache[user], func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		decrement(t.keys, key)
		decrement(t.active, key.UserID)
	}
}

func decrement[K comparable](counts map[K]int, key K) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

// peerAccepts evicts the key's user, because a peer is about to accept the key. It reports whether a submission of that user, and
// one with that key, is in progress here.
func (t *userTable) peerAccepts(key job.Key) (hasUser, hasKey bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.cache, maphash.String(t.seed, key.UserID))
	return t.active[key.UserID] > 0, t.keys[key] > 0
}
