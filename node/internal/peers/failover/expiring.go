package failover

import (
	"sync"
	"time"
)

// cacheTTL is how long an expiring map keeps its entries at most.
const cacheTTL = 10 * time.Second

// expiring is a cache whose entries all expire together. It is safe for concurrent use.
type expiring[K comparable, V any] struct {
	mu      sync.Mutex // guards the fields below
	entries map[K]V
	until   time.Time
}

func (e *expiring[K, V]) get(key K) (v V, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Now().Before(e.until) {
		v, ok = e.entries[key]
	}
	return v, ok
}

func (e *expiring[K, V]) set(key K, v V) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now := time.Now(); !now.Before(e.until) {
		e.entries, e.until = make(map[K]V), now.Add(cacheTTL)
	}
	e.entries[key] = v
}
