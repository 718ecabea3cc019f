package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A call that package promptcache holds is suspended beside its tenant queue, so that the calls behind it pass. So is a call that the
// backends with room would refuse, and a plain call whose subject is paused. All held calls return to their positions when a backend has
// changed or a hold has ended. The fair queue then decides again which of them is asked first.

// holdCheckCost is about ten times the time that it takes to hold a call again. It spaces the checks of thousands of held calls.
// promptCheckCost is added for a call whose prompt must be matched with each cache.
const holdCheckCost, promptCheckCost = 50 * time.Microsecond, 100 * time.Microsecond

// holdTick lets 16 bits cover a hold of 20 minutes, which keeps a Place small.
const holdTick = 20 * time.Millisecond

// holds are the held calls of a target.
type holds struct {
	places    []*Place
	dueAt     time.Time     // when they return
	checkedAt time.Time     // when they last returned
	spacing   time.Duration // the least time between the two
}

// hold takes the first job of l out of its window, for at most the given time.
func (t *target) hold(l *tenantQueue, wait time.Duration, now time.Time) {
	h, p := &t.holds, l.next()
	if due := now.Add(wait); len(h.places) == 0 || due.Before(h.dueAt) {
		h.dueAt = due
	}
	h.places = append(h.places, p)
	h.spacing += holdCheckCost
	if p.prompt.Held() {
		h.spacing += promptCheckCost
	}
	l.held++
	t.setAside(p)
	t.arm(now, h.dueAt.Sub(now))
}

// wakeHolds makes the held calls due. The caller must call schedule.
func (t *target) wakeHolds() { t.holds.dueAt = time.Time{} }

// checkHolds returns the held calls to their windows if they are due.
func (t *target) checkHolds(now time.Time) {
	h := &t.holds
	if len(h.places) == 0 {
		return
	}
	if wait := max(h.dueAt.Sub(now), h.checkedAt.Add(h.spacing).Sub(now)); wait > 0 {
		t.arm(now, wait)
		return
	}
	for _, p := range h.places {
		p.tenantQueue.held = 0
		if p.state == suspended {
			if p.prompt.Held() {
				p.prompt.Release(now)
			}
			t.enqueue(p)
		}
	}
	clear(h.places)
	*h = holds{places: h.places[:0], checkedAt: now}
}

// isHeld reports whether a job waits for the prompt cache.
func (t *target) isHeld(id job.ID) bool {
	p := t.present[id]
	return p != nil && p.state == suspended && p.prompt.Held()
}

// heldByKey counts the calls that wait for the prompt cache, by pace.Price.Key.
func (t *target) heldByKey() map[[16]byte]int {
	counts := make(map[[16]byte]int)
	for _, p := range t.holds.places {
		if p.state == suspended && p.prompt.Held() {
			counts[p.price.Key]++
		}
	}
	return counts
}

// heldCalls counts the calls of all targets that wait for the prompt cache.
func (q *Queue) heldCalls() (n int) {
	q.each(func(t *target) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, p := range t.holds.places {
			if p.state == suspended && p.prompt.Held() {
				n++
			}
		}
	})
	return n
}
