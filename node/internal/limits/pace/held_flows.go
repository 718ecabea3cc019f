package pace

import (
	"slices"
	"time"
)

// A held flow has work, but may not use the slots that are free: it is a background flow, or only the extra slot is free.

// holdForSlot takes f from the top of the fair queue until releaseHeld, or until the given time.
func (t *Target[T]) holdForSlot(f *Flow[T], until time.Time) {
	t.delay(f, until)
	if !f.held {
		f.held, t.share.held = true, append(t.share.held, f)
	}
}

// releaseHeld returns the held flows to the fair queue, except background flows for which no slot is free.
func (t *Target[T]) releaseHeld() {
	if !t.share.cutoff.IsZero() { // newcomers were held newest first, and inserting each at the front would take quadratic time
		slices.SortStableFunc(t.share.held, func(a, b *Flow[T]) int { return a.arrival().Compare(b.arrival()) })
	}
	t.share.held = slices.DeleteFunc(t.share.held, func(f *Flow[T]) bool {
		if t.backgroundFull(f) {
			return false
		}
		f.held = false
		if f.delayed {
			t.timers.remove(f)
			t.share.push(f)
		}
		return true
	})
}
