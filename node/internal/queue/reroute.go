package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// Rerouting reports whether a target's breaker is open with kind pace.BreakerReroute. Queued jobs keep a direct
// attempt from probing the target after the cooldown, so it then stays true until one of them succeeds. It is false for a
// paused target, because a pause must not send the target's requests through another region.
func (q *Queue) Rerouting(name string) bool {
	t := q.find(name)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	breaker := t.pace.Budget().Breaker()
	kind, _ := breaker.Open(time.Now())
	stillFails := t.backlog > t.direct && breaker.Unrecovered()
	return (kind == pace.BreakerReroute || stillFails) && !t.paused
}
