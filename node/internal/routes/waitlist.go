package routes

import (
	"cmp"
	"container/list"
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// historyTTL is how long a history outlasts its last call. crowdedHistoryTTL applies from quota.ManyOwners histories on.
	historyTTL, crowdedHistoryTTL = 5 * time.Minute, 5 * time.Second
	// minPruneHistories is the number of histories below which expired ones are kept.
	minPruneHistories = 64
	// throttledMemory spans several windows of a limit that the target states only by rejecting calls.
	throttledMemory = 10 * time.Minute
)

// waitlist holds the calls that wait for one URL or pool. The zero value is ready for use.
type waitlist struct {
	mu        sync.Mutex                        // guards the fields below, what they point to, and the marked fields of their waiters
	histories map[job.Tenant]*history           // by job.Request.LimitKey
	pruneAt   int                               // number of histories at which expired ones are next dropped
	orphans   map[routing.Fingerprint][]*waiter // oldest first
	unclaimed map[job.Lane]int                  // the number of orphans that were suspended while they waited
	sessions  issuers.Table                     // the MCP sessions that are known to exist
	// throttledUntil is when the retry of the call that the target has rejected last is due.
	throttledUntil time.Time
}

// IsThrottled reports whether a route's target has lately rejected one of this node's calls for overload.
func (s *Service) IsThrottled(route *routing.Route) bool {
	return s.throttledWithin(route, throttledMemory)
}

func (s *Service) throttledWithin(route *routing.Route, d time.Duration) bool {
	l := s.waitlists.of(cmp.Or(route.URL, route.Pool))
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.throttledUntil.IsZero() && time.Since(l.throttledUntil) < d
}

// history holds the waiting calls with one API key and model, and how long the recent ones took.
type history struct {
	waiters  list.List // of *waiter, in the order of their tenant queues
	inFlight int
	usedAt   time.Time
	timing   timing
}

// historyOf returns the history of a key, and adds one if there is none. The caller holds l.mu.
func (l *waitlist) historyOf(key job.Tenant, now time.Time) *history {
	if l.histories == nil {
		l.histories = make(map[job.Tenant]*history)
	}
	h := l.histories[key]
	if h == nil {
		if len(l.histories) >= l.pruneAt {
			ttl := historyTTL
			if len(l.histories) >= quota.ManyOwners {
				ttl = crowdedHistoryTTL
			}
			maps.DeleteFunc(l.histories, func(_ job.Tenant, h *history) bool { return h.expired(ttl, now) })
			l.pruneAt = max(minPruneHistories, 2*len(l.histories))
		}
		h = new(history)
		l.histories[key] = h
	}
	h.usedAt = now
	return h
}

func (h *history) expired(ttl time.Duration, now time.Time) bool {
	idle := h.waiters.Len() == 0 && h.inFlight == 0
	return idle && now.Sub(h.usedAt) > ttl
}

// ahead returns the number of calls that wait before w in its tenant queue.
func (h *history) ahead(w *waiter) (n int) {
	for e := w.position.Prev(); e != nil; e = e.Prev() {
		other := e.Value.(*waiter)
		waits := other.began.IsZero() && !other.unclaimed
		if other.lane == w.lane && waits {
			n++
		}
	}
	return n
}
