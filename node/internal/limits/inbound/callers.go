package inbound

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	// activeTicks is the number of ticks for which a user counts as active after a request.
	activeTicks = 3
	// maxCallers limits the number of tracked users, and so their memory to a few MB. Further users are not counted.
	maxCallers = 65_536
	numShards  = 64
)

// callers counts the distinct users seen in the last few ticks. It is safe for concurrent use. Users are sharded, and a request
// holds its shard's lock for one map access.
type callers struct {
	seed   maphash.Seed
	ticks  atomic.Int64
	active atomic.Int64
	shards [numShards]shard
}

type shard struct {
	mu   sync.Mutex       // guards last
	last map[uint64]int64 // hash of the user ID -> tick of the user's last request
	_    [64 - 2*8]byte   // pads the shard to a cache line
}

func newCallers() *callers {
	c := &callers{seed: maphash.MakeSeed()}
	for i := range c.shards {
		c.shards[i].last = make(map[uint64]int64)
	}
	return c
}

// record marks a user as active. It ignores an empty user ID.
func (c *callers) record(user string) {
	if user == "" {
		return
	}
	hash := maphash.String(c.seed, user)
	p := &c.shards[hash%numShards]
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.last[hash]; !known {
		if len(p.last) >= maxCallers/numShards {
			return
		}
		c.active.Add(1)
	}
	p.last[hash] = c.ticks.Load()
}

// tick advances the clock and drops users that are no longer active.
func (c *callers) tick() {
	now := c.ticks.Add(1)
	for i := range c.shards {
		c.shards[i].forget(now-activeTicks, &c.active)
	}
}

// forget drops the users that were last seen before the given tick.
func (p *shard) forget(before int64, active *atomic.Int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for hash, last := range p.last {
		if last < before {
			delete(p.last, hash)
			active.Add(-1)
		}
	}
}

// count returns the number of active users, and at least 1.
func (c *callers) count() int { return max(int(c.active.Load()), 1) }
