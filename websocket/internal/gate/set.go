package gate

import (
	"sync"
	"time"
)

// Set has a Gate for each shard of a store, so that calls to a failed shard take no permits from the others. It is safe
// for concurrent use.
type Set struct {
	first   *Gate // of shard 0, which is the only one of most stores
	others  sync.Map
	shardOf func(session string) int
}

// NewSet returns a Set whose gates are as from New.
func NewSet(minimum int, timeout time.Duration, shardOf func(session string) int) *Set {
	return &Set{first: New(minimum, timeout), shardOf: shardOf}
}

// For returns the gate for a session's calls.
func (s *Set) For(session string) *Gate {
	shard := s.shardOf(session)
	if shard == 0 {
		return s.first
	}
	g, found := s.others.Load(shard)
	if !found {
		g, _ = s.others.LoadOrStore(shard, New(s.first.minimum, s.first.timeout))
	}
	return g.(*Gate)
}
