package queue

import (
	"net/http"
	"time"
)

const (
	// hungAfter is the time after which a delivery counts as abandoned, so that another tenant may use the extra slot. That opens a
	// second later. The delivery keeps its own slot until its timeout.
	hungAfter = 9 * time.Second
	// minHungCheckGap spaces the searches, which visit every delivery in memory.
	minHungCheckGap = time.Second
	// strictLimitFor is how long a receiver that has rejected the extra delivery gets no other.
	strictLimitFor = 10 * time.Minute
)

// checkHung marks the deliveries that hang, at a receiver whose slots are all taken.
func (t *target) checkHung(now time.Time) {
	if !now.Before(t.hungCheckAt) {
		next := hungAfter
		for _, p := range t.present {
			if p.turn == nil || p.turn.abandoned {
				continue
			}
			if left := hungAfter - now.Sub(p.turn.slot.Started()); left > 0 {
				next = min(next, left)
				continue
			}
			p.turn.abandoned, next = true, 0
			t.pace.CountAbandoned(p.turn.slot, +1, now)
		}
		t.hungCheckAt = now.Add(max(next, minHungCheckGap))
	}
	t.arm(now, t.hungCheckAt.Sub(now))
}

// isBusy reports whether a status may mean that the receiver takes no further delivery at the same time.
func isBusy(status int) bool {
	return status == http.StatusConflict || status == http.StatusLocked || status == http.StatusTooManyRequests ||
		status == http.StatusServiceUnavailable
}

// keepLimit closes the extra slot of a receiver that is slow, and not hung.
func (t *target) keepLimit() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.hungCheckAt = now.Add(strictLimitFor)
	for _, p := range t.present {
		if p.turn != nil && p.turn.abandoned {
			p.turn.abandoned = false
			t.pace.CountAbandoned(p.turn.slot, -1, now)
		}
	}
}
