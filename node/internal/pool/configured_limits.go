package pool

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// This file connects the members to quota.Configured, which enforces a backend's rpm and tpm.

// limitCharge is what a lease has charged to its member's rpm and tpm.
type limitCharge struct {
	tokens float64
	// factor divides the limits among nodes as their slots are. It is 1 at a route's owner, and 0 once the charge is settled.
	factor float64
}

// limitWait returns how long the member's rpm and tpm delay a request. call is nil for a pool job, whose tokens are not estimated.
func (m *member) limitWait(call *placement.Call, now time.Time) time.Duration {
	if call == nil {
		return m.limits.Wait(&quota.Amounts{ratelimit.Requests: 1, ratelimit.Tokens: 1}, now)
	}
	return max(m.limits.Wait(&call.Demand.Amounts, now), m.slotlessWait(call, now))
}

// chargeLimits counts the lease's request. A pool job waits for the limits in its slot, because the queue does not reserve its member.
func (l *lease) chargeLimits(c *conditions) {
	if call := l.want.Call; call != nil {
		l.charged.tokens = call.Demand.Amounts[ratelimit.Tokens]
	} else {
		l.sendAt = l.sendAt.Add(l.member.limitWait(nil, c.now))
	}
	held, shares := c.share.WithLent().Of(l.member.backend.URL)
	l.charged.factor = max(float64(shares)/float64(held), 1)
	l.member.limits.Charge(ratelimit.Requests, l.charged.factor, c.now)
	l.member.limits.Charge(ratelimit.Tokens, l.charged.factor*l.charged.tokens, c.now)
	l.chargeHost(l.charged.tokens, c.now)
}

// settleLimits replaces the estimate of the tokens with the response's usage. Only the first call has an effect.
func (l *lease) settleLimits(sig *pace.Signal, now time.Time) {
	used, u := l.charged.tokens, sig.Usage
	switch {
	case sig.Status >= http.StatusBadRequest || sig.Unreachable:
		used = 0
	case u.Partial:
		used = max(used, u.Input+u.Output)
	case u.Reported:
		used = u.Input + u.Output
	}
	l.member.limits.Charge(ratelimit.Tokens, l.charged.factor*(used-l.charged.tokens), now)
	if l.charged.factor > 0 { // release calls this again, with no usage
		l.chargeHost(used, now)
	}
	l.charged.factor = 0
}
