// Package replay detects the nonces and deliveries that an L8 receiver has already seen.
//
// It is no part of package l8, because a test inside that package makes Go compile the whole node a second time.
package replay

import (
	"crypto/sha256"
	"sync"
	"time"
)

// Cache remembers values for a fixed time. When the cache is full, it drops the oldest value, so that a flood of requests
// can neither exhaust memory nor lock senders out.
type Cache struct {
	TTL      time.Duration
	Capacity int

	mu    sync.Mutex // guards the fields below
	seen  map[digest]struct{}
	queue []entry // oldest first
}

type digest [16]byte

type entry struct {
	value   digest
	expires int64 // Unix ms
}

// Add records value and reports whether it is new.
func (c *Cache) Add(value string, now time.Time) bool {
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
	c.queue = append(c.queue, entry{d, now.Add(c.TTL).UnixMilli()})
	return true
}

func (c *Cache) dropOldest() {
	delete(c.seen, c.queue[0].value)
	c.queue = c.queue[1:]
}
