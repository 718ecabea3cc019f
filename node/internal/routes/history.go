package routes

import (
	"container/list"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// historyTTL is how long a history outlasts its last call.
	historyTTL = 5 * time.Minute
	// minPruneHistories is the number of histories below which expired ones are kept.
	minPruneHistories = 64
	// overrunDecay is the number of accepted calls in which history.overrun falls to about a third.
	overrunDecay = 128
)

// historyKey is a route's URL or pool, and a job.Request.LimitKey.
type historyKey struct {
	url   string
	limit job.Tenant
}

// history is what the recent calls with one API key and model have met. Service.mu guards it.
type history struct {
	waiters  list.List // of *waiter, in the order of their tenant queues
	inFlight int
	usedAt   time.Time

	untilHead, untilEnd durations

	// overrun is the time to reserve since a call that had waited was still running at its client's timeout. Under lasting overload
	// every call starts as late as it may, and the longest calls would be executed for nobody. Each accepted call lowers it.
	overrun time.Duration
}

// historyOf returns the history of a key, and adds one if there is none. The caller holds s.mu.
func (s *Service) historyOf(key historyKey, now time.Time) *history {
	h := s.histories[key]
	if h == nil {
		if len(s.histories) >= s.pruneAt {
			maps.DeleteFunc(s.histories, func(_ historyKey, h *history) bool { return h.expired(now) })
			s.pruneAt = max(minPruneHistories, 2*len(s.histories))
		}
		h = new(history)
		s.histories[key] = h
	}
	h.usedAt = now
	return h
}

func (h *history) expired(now time.Time) bool {
	return h.waiters.Len() == 0 && h.inFlight == 0 && now.Sub(h.usedAt) > historyTTL
}

// responded records the start of a response that is no rejection.
func (h *history) responded(status int, took time.Duration) {
	if status < http.StatusBadRequest {
		h.untilHead.add(took)
		h.overrun -= h.overrun / overrunDecay
	}
}

// ahead returns the number of calls that wait before w in its tenant queue.
func (h *history) ahead(w *waiter) (n int) {
	for e := w.position.Prev(); e != nil; e = e.Prev() {
		if other := e.Value.(*waiter); other.lane == w.lane && other.began.IsZero() {
			n++
		}
	}
	return n
}
