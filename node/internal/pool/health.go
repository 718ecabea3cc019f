package pool

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// The rest after a failure doubles from minRest to maxRest.
const minRest, maxRest = 100 * time.Millisecond, 2 * time.Second

// A member hangs if a request is abandoned after at least minHang, in which the member has finished no other request. hangRest
// outlasts an SDK's delay before its retry.
const minHang, hangRest = 2 * time.Second, 10 * time.Second

// refusalRest is the rest of a member whose API key is revoked or has no credit. A call then tests it, and moves on if it is refused.
const refusalRest = 30 * time.Second

// health is a member's circuit breaker. A member that fails fast always has a free slot, and would otherwise get most requests.
// After a failure the member rests, and then gets one request at a time until one succeeds. The zero health is healthy.
type health struct {
	rest       time.Duration // length of the latest rest; 0 while the member is healthy
	since      time.Time     // start of the latest rest
	overloaded bool          // the latest failure was a rejection, so the member is alive
	probing    bool          // a request that tests the member is in flight
	// refusal is BadKey or NoCredit if the latest failure was a refusal of the member's own API key. It may also be Unexplained if
	// inferred is set: the member refuses the calls that others serve, and serves nobody.
	refusal  modelapi.Refusal
	inferred bool
}

func (h *health) healthy() bool { return h.rest == 0 }

// down reports whether the member's latest failure was more than a rejection.
func (h *health) down() bool { return !h.healthy() && !h.overloaded }

// restLeft returns the time until the rest ends.
func (h *health) restLeft(now time.Time) time.Duration { return max(h.since.Add(h.rest).Sub(now), 0) }

// fail starts a rest. Attempts that were in flight together start one rest.
func (h *health) fail(overloaded bool, started, now time.Time) {
	h.overloaded, h.refusal, h.inferred = overloaded, modelapi.NoRefusal, false
	if h.healthy() || started.After(h.since) {
		h.rest, h.since = backoff.Next(h.rest, minRest, maxRest), now
	}
	if overloaded { // the rejections may all be for one API key, whose calls must not keep the member from the others
		h.rest = minRest
	}
}

// hang starts the rest of a member that does not respond.
func (h *health) hang(now time.Time) { *h = health{rest: hangRest, since: now, probing: h.probing} }

// refuse starts the rest of a member whose own API key does not work.
func (h *health) refuse(why modelapi.Refusal, now time.Time) {
	*h = health{rest: refusalRest, since: now, probing: h.probing, refusal: why}
}

// infer starts the rest of a member that serves nobody. It is short, so that any call that the member has not refused can test it.
func (h *health) infer(why modelapi.Refusal, now time.Time) {
	*h = health{rest: minRest, since: now, probing: h.probing, refusal: why, inferred: true}
}

// succeed ends the failure. While a member that is down rests, a success may be the last response of a process that has died.
func (h *health) succeed(now time.Time) {
	if h.overloaded || h.refusal != modelapi.NoRefusal || h.restLeft(now) == 0 {
		*h = health{probing: h.probing}
	}
}
