package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// A job with a Price.Pooled also waits for a backend. It does so as the head of its key, so that the backends of one model are
// shared as fairly as an API key, and a model whose backends are busy delays no other.

// reserveBackend reports whether the job of f, which its key admits, has got a backend. Otherwise f waits for one.
func (t *Target[T]) reserveBackend(f *Flow[T], p *Price, d quota.Demand, now time.Time) bool {
	k := f.meter.key
	recheck, ok := p.Pooled.Reserve(d, k.Prospect(), false)
	if wait, has := t.extra.wait(t.budget.inFlight, now); !ok && has && !f.hasAbandoned() { // the pool's free slots are of no use
		if wait > 0 {
			recheck = min(recheck, wait)
		} else {
			d.ExtraSlot, t.extra.offered = true, true
			recheck, ok = p.Pooled.Reserve(d, k.Prospect(), false)
		}
	}
	if ok {
		return true
	}
	k.delayed, k.reason = p.Pooled, backendReason(p, d)
	if k.reason == waitreason.Concurrency {
		t.noteSlotWait()
	}
	t.share.contended = true
	t.holdForKey(f, recheck, now)
	t.wakeIfParked(f, recheck, now)
	if !k.awaitsBackend {
		k.awaitsBackend = true
		t.meter.awaitBackend = append(t.meter.awaitBackend, k)
	}
	return false
}

// spillPastHead reports whether the job of f has got a backend although another flow is the head of its key. That flow's job may be
// too young to spill. Otherwise f is parked until its own job may spill.
func (t *Target[T]) spillPastHead(f *Flow[T], p *Price, d quota.Demand, now time.Time) bool {
	recheck, ok := p.Pooled.Reserve(d, f.meter.key.Prospect(), true)
	if !ok {
		t.holdForKey(f, 0, now)
		t.wakeIfParked(f, recheck, now)
	}
	return ok
}

// wakeIfParked has a parked flow checked again after a wait, unless that is 0.
func (t *Target[T]) wakeIfParked(f *Flow[T], wait time.Duration, now time.Time) {
	if f.parked() && wait > 0 {
		t.timers.schedule(f, now.Add(wait))
	}
}

// backendsChanged has the flows that wait for a backend checked again.
func (t *Target[T]) backendsChanged() {
	if t.meter == nil {
		return
	}
	for _, k := range t.meter.awaitBackend {
		k.awaitsBackend = false
		t.wakeKey(k)
	}
	clear(t.meter.awaitBackend)
	t.meter.awaitBackend = t.meter.awaitBackend[:0]
}
