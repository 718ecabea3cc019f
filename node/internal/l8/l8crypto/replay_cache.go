package l8crypto

import (
	"crypto/sha256"
	"sync"
	"time"
)

// ReplayCache remembers values for a fixed time. When the cache is full, it drops the oldest value, so that a flood of requests
// can neither exhaust memory nor lock senders out.
type ReplayCache struct {
	TTL      time.Duration
	Capacity int

	mu    sync.Mutex // guards the fields below
	seen  map[digest]struct{}
	queue []replayEntry // oldest first
}

type digest [16]byte

type replayEntry struct {
	value   digest
	expires int64 // Unix ms
}

// Add records value and reports whether it is new.
func (c *ReplayCache) Add(value string, now time.Time) bool {
	sum := sha256.Sum256([]byte(value))
	d := digest(sum[:])
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && c.queue[0].expires < now.UnixMilli() {
		c.dropOldest()
	}
	if _, ok := c.seen[d]; ok {
		return false
	}
	if len(c.queue) == c.Capacity {
		c.dropOldest()
	}
	if c.seen == nil {
		c.seen = make(map[digest]struct{})
	}
	c.seen[d] = struct{}{}
	c.queue = append(c.queue, replayEntry{d, now.Add(c.TTL).UnixMilli()})
	return true
}

func (c *ReplayCache) dropOldest() {
	delete(c.seen, c.queue[0].value)
	c.queue = c.queue[1:]
}
