package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// A pool whose members are all down is a target that is down, and the queue holds its work. If only the candidates of a call are down,
// as when one model's server restarts, the other calls must go on. The call then waits for as long as the hold of a candidate lasts,
// and the members' breakers pace the probes.

// reportDown completes the pool's signal for a request that its member has not taken. The caller holds Registry.mu.
func (l *lease) reportDown(whole *pace.Signal, now time.Time) {
	call := l.want.Call
	switch candidates := l.pool.candidates(call, now); {
	case allDown(l.pool.members, now):
		whole.Down, whole.WasUp = true, l.pool.passedCheck
	case call != nil && allDown(candidates, now):
		for _, m := range candidates {
			held := m.hold.Fail(l.holdFor, now)
			whole.Held = whole.Held || held
		}
	}
}

// keepWaiting reports whether a call waits for its candidates, which are all down. If so, it records that work still waits for them.
func keepWaiting(call *placement.Call, candidates []*member, c *conditions) (held bool) {
	for _, m := range candidates {
		if call.Attempts == 0 {
			m.hold.Wake(c.now)
		}
		if m.hold.Holds(c.share.HoldWhileDown, c.now) {
			held = m.hold.Fail(c.share.HoldWhileDown, c.now)
		}
	}
	return held
}

// Holding implements routes.Pools.
func (r *Registry) Holding(call *placement.Call, limit time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[call.Pool], time.Now()
	if e == nil {
		return false
	}
	candidates := e.candidates(call, now)
	return allDown(candidates, now) && slices.ContainsFunc(candidates, func(m *member) bool { return m.hold.Holds(limit, now) })
}
