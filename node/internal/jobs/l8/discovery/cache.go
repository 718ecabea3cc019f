package discovery

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
)

// Cache holds one immutable value for each origin. Clients choose the origins, so a full cache evicts an arbitrary entry. A Cache
// is safe for concurrent use.
type Cache[T any] struct {
	// Capacity is the largest number of origins.
	Capacity int

	mu      sync.RWMutex // guards entries
	entries map[string]*entry[T]
}

type entry[T any] struct {
	value atomic.Pointer[T]
	busy  chan struct{} // a one-slot semaphore that serializes updates
}

// Load returns the value of an origin, or nil. Load does not wait for an update.
func (c *Cache[T]) Load(origin string) *T {
	c.mu.RLock()
	e := c.entries[origin]
	c.mu.RUnlock()
	if e == nil {
		return nil
	}
	return e.value.Load()
}

// Update replaces the value of an origin with the result of next, and returns the new value. Updates of one origin run one at a
// time, so next sees the result of the previous update. If ctx ends during the wait, Update returns the current value.
func (c *Cache[T]) Update(ctx context.Context, origin string, next func(current *T) *T) *T {
	e := c.entry(origin)
	select {
	case e.busy <- struct{}{}:
		defer func() { <-e.busy }()
		e.value.Store(next(e.value.Load()))
	case <-ctx.Done():
	}
	return e.value.Load()
}

// Drop removes the value of an origin if the value is still old, and reports whether it did. Drop does not wait for an update.
func (c *Cache[T]) Drop(origin string, old *T) bool {
	return c.entry(origin).value.CompareAndSwap(old, nil)
}

func (c *Cache[T]) entry(origin string) *entry[T] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[origin]; e != nil {
		return e
	}
	if c.entries == nil {
		c.entries = make(map[string]*entry[T])
	}
	if len(c.entries) >= c.Capacity {
		for victim := range c.entries {
			delete(c.entries, victim)
			break
		}
	}
	e := &entry[T]{busy: make(chan struct{}, 1)}
	c.entries[strings.Clone(origin)] = e // origin may be part of a long URL
	return e
}
