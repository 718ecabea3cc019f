package sink

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// pauseGrace is how long a reader may take nothing from a full spool before its PausePolicy decides.
const pauseGrace = 10 * time.Second

// PausePolicy decides about a client that has stopped reading, and so keeps its attempt and that attempt's slot.
type PausePolicy interface {
	// CutPaused reports whether the client loses the rest of its response. timesOut is set if the attempt is about to.
	CutPaused(paused time.Duration, timesOut bool) bool
}

// AllowPauses lets r take as long as p allows.
func (r *Reader) AllowPauses(p PausePolicy) {
	r.spool.mu.Lock()
	defer r.spool.mu.Unlock()
	r.pauses = p
}

// cutPaused closes the readers whose pause has become too costly. The writer calls it while it waits for them.
func (s *Spool) cutPaused(deadline time.Time) {
	now := time.Now()
	timesOut := !deadline.IsZero() && deadline.Sub(now) <= 2*stallAfter
	for _, r := range s.pausedReaders(now) {
		if r.pauses.CutPaused(now.Sub(r.readAt), timesOut) {
			r.Close()
		}
	}
}

func (s *Spool) pausedReaders(now time.Time) (paused []*Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		if r.readAt.IsZero() || r.offset != r.seen {
			r.readAt, r.seen = now, r.offset
		}
		if r.pauses != nil && now.Sub(r.readAt) >= pauseGrace {
			paused = append(paused, r)
		}
	}
	return paused
}

// RecordWaits makes the attempt report its waits for the clients to r. It must precede the exchange.
func (a *Attempt) RecordWaits(r *congestion.Reader) {
	if a.body != nil {
		a.body.waits = r
	}
}
