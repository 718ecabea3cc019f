// Package fairshare keeps one visitor from taking all of a counted resource.
package fairshare

import "sync"

// takenPerFree is how many units a visitor may have for each free one. One address may stand for a whole office, so it gets up to 80 %.
const takenPerFree = 4

// Counter counts the units of each visitor. It is safe for concurrent use, and the zero value is ready.
type Counter struct {
	mu    sync.Mutex
	taken map[string]int
}

// Take counts a unit, and reports whether the visitor may have it. left is how many are free besides this one. A visitor's first unit
// is always allowed, and the visitor "" has no share. After true, the caller must call Release.
func (c *Counter) Take(visitor string, left int) bool {
	if visitor == "" {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.taken[visitor]; n > 0 && n/takenPerFree >= left {
		return false
	}
	if c.taken == nil {
		c.taken = make(map[string]int)
	}
	c.taken[visitor]++
	return true
}

// Release undoes Take.
func (c *Counter) Release(visitor string) {
	if visitor == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.taken[visitor]--; c.taken[visitor] == 0 {
		delete(c.taken, visitor)
	}
}
