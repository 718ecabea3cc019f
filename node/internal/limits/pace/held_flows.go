package pace

import (
	"slices"
	"time"
)

// A held flow has work, but may not use the slots that are free: it is a background flow, the JobLimits delay it, or
// only the extra slot is free.

// holdForSlot takes f from the top of the fair queue until releaseHeld, or until the given time.
func (t *Target[T]) holdForSlot(f *Flow[T], until time.Time) {
	t.delay(f, until)
	if !f.held {
		f.held, t.share.held = true, append(t.share.held, f)
		t.jobs.countHeld(f.PlainJobs, 1)
	}
}

// releaseHeld returns the held flows to the fair queue, except those whose own limits are still reached.
func (t *Target[T]) releaseHeld() {
	if !t.jobs.open && t.jobs.held == len(t.share.held) { // the end of each call must not visit them all
		return
	}
	if !t.share.cutoff.IsZero() { // newcomers were held newest first, and inserting each at the front would take quadratic time
		slices.SortStableFunc(t.share.held, func(a, b *Flow[T]) int { return a.arrival().Compare(b.arrival()) })
	}
	t.share.held = slices.DeleteFunc(t.share.held, func(f *Flow[T]) bool {
		if t.backgroundFull(f) || (f.PlainJobs && !t.jobs.open) {
			return false
		}
		f.held = false
		t.jobs.countHeld(f.PlainJobs, -1)
		if f.delayed {
			t.timers.remove(f)
			t.share.push(f)
		}
		return true
	})
}
