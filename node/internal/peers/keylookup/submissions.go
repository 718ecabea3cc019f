package keylookup

import (
	"maps"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// submissions tracks the submissions in progress, whose jobs the store may not have yet.
type submissions struct {
	mu    sync.Mutex // guards the fields below
	keys  map[job.Key]int
	users map[string]int
}

func newSubmissions() *submissions {
	return &submissions{keys: make(map[job.Key]int), users: make(map[string]int)}
}

// begin records a submission until done is called.
func (s *submissions) begin(key job.Key) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys[key]++
	s.users[key.UserID]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		decrement(s.keys, key)
		decrement(s.users, key.UserID)
	}
}

func decrement[K comparable](counts map[K]int, key K) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

// inProgress returns the keys of the submissions in progress.
func (s *submissions) inProgress() []job.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.keys))
}

// has reports whether a submission of the key's user, and one with the key itself, is in progress.
func (s *submissions) has(key job.Key) (hasUser, hasKey bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.users[key.UserID] > 0, s.keys[key] > 0
}
