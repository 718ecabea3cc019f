package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/pace"
)

// UsualTimeLeft returns how much longer the target usually works on a request like this one. It is 0 if the request has already taken
// longer, or if the target has never responded.
func (t *Turn) UsualTimeLeft() time.Duration {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	return max(target.usualTime-time.Since(t.slot.Started()), 0)
}

// learnUsualTime adds a permit to the mean time of the target's responses. The first response sets it.
func (t *target) learnUsualTime(turn *Turn, s *pace.Signal, now time.Time) {
	const memory = 8 // responses
	switch took := now.Sub(turn.slot.Started()); {
	case s.Status == 0, turn.place.direct:
	case t.usualTime == 0:
		t.usualTime = took
	default:
		t.usualTime += (took - t.usualTime) / memory
	}
}
