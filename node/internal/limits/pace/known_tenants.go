package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// A generation of knownTenants ends after this time, or with this many tenants.
const generationTime, generationSize = 10 * time.Minute, 1 << 14

// knownTenants keeps the Flow.dispatches of recent tenants, whose flows are dropped between their calls.
type knownTenants struct {
	current, previous map[uint64]uint8
	generationEnd     time.Time
	latestArrival     time.Time // of a newcomer
}

func (k *knownTenants) store(tenant uint64, dispatches uint8, now time.Time) {
	if len(k.current) >= generationSize || !now.Before(k.generationEnd) {
		k.previous, k.current, k.generationEnd = k.current, map[uint64]uint8{}, now.Add(generationTime)
	}
	k.current[tenant] = dispatches
}

// Introduce names the tenant of a new flow, after JoinShare and before Add. Unless that tenant has had a dispatch lately, the flow waits
// in the queue of newcomers for its first one. clientWaits says whether the flow holds only the calls of waiting clients.
func (t *Target[T]) Introduce(f *Flow[T], tenant uint64, clientWaits bool, now time.Time) {
	k := &t.known
	f.tenant, f.dispatches = tenant, max(f.dispatches, k.current[tenant], k.previous[tenant])
	if f.dispatches == 0 && !f.Slotless {
		k.latestArrival = ratemath.Later(now, k.latestArrival.Add(1))
		f.newcomer = &newcomer{k.latestArrival, clientWaits}
	}
}

// Recognize takes a flow out of the queue of newcomers, for example because the operator has named its user.
func (t *Target[T]) Recognize(f *Flow[T]) {
	if f.newcomer == nil {
		return
	}
	if f.parked() {
		t.unpark(f)
	}
	if !f.waiting {
		f.newcomer = nil
		return
	}
	t.share.newcomers.remove(f)
	f.newcomer = nil
	t.share.push(f)
}

// countDispatch makes the tenant of f known. A tenant that has arrived with a backlog is a regular at once.
func (t *Target[T]) countDispatch(f *Flow[T], arrivedWithBacklog bool, now time.Time) {
	if f.tenant == 0 {
		return
	}
	if n := f.dispatches + 1; n <= regularAfter {
		if arrivedWithBacklog {
			n = regularAfter
		}
		for s := range f.withSiblings {
			s.dispatches = max(s.dispatches, n)
			t.Recognize(s)
		}
	}
	t.known.store(f.tenant, f.dispatches, now)
}

// GaveUp reports that a client of f has given up after a long wait for a slot. s is the call's dispatch, or zero if it has had none.
// While newcomers give up, the newest of them starts first.
func (t *Target[T]) GaveUp(f *Flow[T], s Slot[T], age time.Duration, now time.Time) {
	if f.newcomer != nil || s.first {
		t.patience.Record(age, now)
	}
}

// newcomerCutoff returns the cutoff of a newcomerQueue.
func (t *Target[T]) newcomerCutoff(now time.Time) time.Time {
	if limit := t.patience.Limit(now); limit > 0 {
		return now.Add(-limit)
	}
	return time.Time{}
}
