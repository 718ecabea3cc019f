package pool

import (
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// learnedTTL is how long members pass on what was learned about a backend that no longer gets calls.
const learnedTTL = 10 * time.Minute

// learned holds the latest congestion.Learned of any member, by target and backend.
type learned struct {
	mu       sync.Mutex
	backends map[string]congestion.Learned
}

// share applies congestion.Plain.Share to the backend of a check. The caller holds the limit's lock.
func (l *learned) share(c *check, limit *congestion.Plain, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if key := c.target + " " + c.address; l.backends != nil { // nil without a cluster
		l.backends[key] = limit.Share(l.backends[key], now)
	}
}

// MergeLearned keeps the entries of a peer that are newer than this node's, and returns all entries.
func (r *Registry) MergeLearned(peer map[string]congestion.Learned) map[string]congestion.Learned {
	l := &r.learned
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.backends == nil {
		l.backends = make(map[string]congestion.Learned)
	}
	for key, entry := range peer {
		if entry.At.After(l.backends[key].At) {
			l.backends[key] = entry
		}
	}
	maps.DeleteFunc(l.backends, func(_ string, entry congestion.Learned) bool {
		return time.Since(entry.At) > learnedTTL || entry.Ping == 0 && entry.Limit == 0
	})
	return maps.Clone(l.backends)
}
