package pace

import (
	"iter"
	"time"
)

// EndPauses ends the waits that the target has asked for with Retry-After: those of flows, of API keys and of the breaker. Unlike
// ClearSlowDowns, it keeps the reduced rates and the cost debt.
func (t *Target[T]) EndPauses(flows iter.Seq[*Flow[T]], now time.Time) {
	for f := range flows {
		if f.throttle.until.After(now) {
			f.throttle.until = time.Time{}
			t.reschedule(f, now)
		}
	}
	t.budget.breaker.until = time.Time{}
	if t.meter == nil {
		return
	}
	for _, k := range t.meter.keys {
		k.Resume()
		t.wakeKey(k)
	}
}
