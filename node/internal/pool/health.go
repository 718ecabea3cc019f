package pool

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// The cooldown after a failure doubles from minCooldown to maxCooldown.
const minCooldown, maxCooldown = 100 * time.Millisecond, 2 * time.Second

// A member hangs if a request is abandoned after at least minHang, in which the member has finished no other request. hangCooldown
// outlasts an SDK's delay before its retry.
const minHang, hangCooldown = 2 * time.Second, 10 * time.Second

// refusalCooldown is the cooldown of a member whose API key is revoked or has no credit.
// A call then tests it, and moves on if it is refused.
const refusalCooldown = 30 * time.Second

// health is a member's circuit breaker. A member that fails fast always has a free slot, and would otherwise get most requests.
// After a failure the member is marked unhealthy. It gets no request during a cooldown, and then one at a time until one succeeds.
// The zero health is healthy.
type health struct {
	cooldown   time.Duration // length of the latest cooldown; 0 while the member is healthy
	since      time.Time     // start of the latest cooldown
	overloaded bool          // the latest failure was a rejection, so the member is alive
	probing    bool          // a request that tests the member is in flight
	// refusal is BadKey or NoCredit if the latest failure was a refusal of the member's own API key. It may also be Unexplained if
	// inferred is set: the member refuses the calls that others serve, and serves nobody.
	refusal  modelapi.Refusal
	inferred bool
}

func (h *health) healthy() bool { return h.cooldown == 0 }

// down reports whether the member's latest failure was more than a rejection.
func (h *health) down() bool { return !h.healthy() && !h.overloaded }

// cooldownLeft returns the time until the cooldown ends.
func (h *health) cooldownLeft(now time.Time) time.Duration {
	return max(h.since.Add(h.cooldown).Sub(now), 0)
}

// fail starts a cooldown. Attempts that were in flight together start one cooldown.
func (h *health) fail(overloaded bool, started, now time.Time) {
	h.overloaded, h.refusal, h.inferred = overloaded, modelapi.NoRefusal, false
	if h.healthy() || started.After(h.since) {
		h.cooldown, h.since = backoff.Next(h.cooldown, minCooldown, maxCooldown), now
	}
	if overloaded { // the rejections may all be for one API key, whose calls must not keep the member from the others
		h.cooldown = minCooldown
	}
}

// hang starts the cooldown of a member that does not respond.
func (h *health) hang(now time.Time) {
	*h = health{cooldown: hangCooldown, since: now, probing: h.probing}
}

// refuse starts the cooldown of a member whose own API key does not work.
func (h *health) refuse(why modelapi.Refusal, now time.Time) {
	*h = health{cooldown: refusalCooldown, since: now, probing: h.probing, refusal: why}
}

// infer starts the cooldown of a member that serves nobody. It is short, so that any call that the member has not refused can test it.
func (h *health) infer(why modelapi.Refusal, now time.Time) {
	*h = health{cooldown: minCooldown, since: now, probing: h.probing, refusal: why, inferred: true}
}

// succeed ends the failure. It ignores a success during the cooldown of a member that is down, because that may be the last
// response of a process that has died.
func (h *health) succeed(now time.Time) {
	wasAlive := h.overloaded || h.refusal != modelapi.NoRefusal
	if wasAlive || h.cooldownLeft(now) == 0 {
		*h = health{probing: h.probing}
	}
}
