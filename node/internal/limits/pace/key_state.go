package pace

import (
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// minPruneKeys is the number of API keys below which expired ones are kept.
const minPruneKeys = 64

// findKey returns the state of a Price.Key, or nil if there is none.
func (t *Target[T]) findKey(key [16]byte) *apiKey[T] {
	if t.meter == nil {
		return nil
	}
	return t.meter.keys[key]
}

// keyOf returns the state of a Price.Key, and creates it if needed.
func (t *Target[T]) keyOf(key [16]byte, now time.Time) *apiKey[T] {
	m, idle := t.meter, t.budget.settings.Idle
	k := m.keys[key]
	if k == nil || k.expired(idle, now) {
		if len(m.keys) >= m.pruneAt {
			crowded := len(m.keys) >= quota.ManyOwners
			maps.DeleteFunc(m.keys, func(_ [16]byte, k *apiKey[T]) bool {
				return k.expired(idle, now) || crowded && k.head == nil && k.Dispensable(k.usedAt, now)
			})
			m.pruneAt = max(minPruneKeys, 2*len(m.keys))
		}
		k = &apiKey[T]{}
		m.keys[key] = k
	}
	k.usedAt = now
	return k
}

// ramp returns the bounds of the rate of a key's queued jobs.
func (t *Target[T]) ramp() quota.Ramp {
	return quota.Ramp{Start: t.metering().StartRPS, Min: MinRPS, Max: t.budget.settings.RPS}
}

// Observe passes an event of a route's call to the state of its Price.Key, also without Settings.Metering. It reports whether
// the key has ended its pause, so that the caller must call Next again.
func (t *Target[T]) Observe(key [16]byte, e quota.Event, now time.Time) (resumed bool) {
	if t.meter == nil {
		t.addMeter()
	}
	k := t.keyOf(key, now)
	resumed = k.Observe(e, now)
	if resumed {
		t.wakeKey(k)
	}
	return resumed
}

// Prospect returns whether waiting can still help a rejected call with the given Price.Key.
func (t *Target[T]) Prospect(key [16]byte) quota.Prospect {
	if k := t.findKey(key); k != nil {
		return k.Prospect()
	}
	return quota.Prospect{}
}

// SubjectWait returns how long a job must wait because calls with its Price.Subject were rejected. The caller should let other jobs
// pass it meanwhile.
func (t *Target[T]) SubjectWait(p *Price, now time.Time) time.Duration {
	if p.Subject == 0 {
		return 0
	}
	return t.keyOf(p.Key, now).SubjectWait(&quota.Demand{Subject: p.Subject, StartBy: p.StartBy}, now)
}
