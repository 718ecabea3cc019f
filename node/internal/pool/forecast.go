package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// Bottleneck implements placement.Pools. Each member starts some calls at once, and then more at the rate of its quota. The cause
// and the limit are those of the fastest member.
func (r *Registry) Bottleneck(call *placement.Call, total quota.Demand) (all quota.Bottleneck) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[call.Pool], time.Now()
	if e == nil {
		return all
	}
	calls := total.Amounts[ratelimit.Requests]
	var atOnce, rps float64
	var counted []*quota.Account
	for _, m := range e.candidates(call, now) {
		if m.health.down() {
			continue
		}
		var alone quota.Bottleneck
		if q := m.quotas.find(call, now); q != nil {
			if slices.ContainsFunc(counted, q.SharesWith) {
				continue
			}
			counted = append(counted, &q.Account)
			alone = q.Bottleneck(&total, quota.Ramp{}, now)
		}
		alone = m.limits.Bottleneck(alone, &total.Amounts, now)
		alone = m.hostBottleneck(alone, calls, total.Amounts[ratelimit.Tokens]/max(calls, 1), now)
		if alone.RPS == 0 { // no known quota limits this member
			return quota.Bottleneck{}
		}
		if alone.RPS > all.RPS {
			all = alone
		}
		atOnce, rps = atOnce+calls-alone.RPS*alone.Drain.Seconds(), rps+alone.RPS
	}
	if rps > 0 {
		all.RPS, all.Drain = rps, ratemath.After(0, max(calls-atOnce, 0), rps)
	}
	return all
}
