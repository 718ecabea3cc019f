package pool

import (
	"cmp"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// quotaIdle is how long a member remembers an API key and model that no call has used.
	quotaIdle = 10 * time.Minute
	// minPruneQuotas is the number of quotas below which a member keeps the expired ones.
	minPruneQuotas = 64
	// Until the first response reports the quota of a member's own API key, the member gets firstCalls calls, so that a burst goes
	// where it fits. A slow model takes longer than firstCallsWait. The other calls then start at firstCallsRate a second, which
	// grows with their number, so that the first rejection reports the quota before many more are sent.
	firstCalls, firstCallsWait, firstCallsRate = 4, time.Second, 50
	// overdrawInterval spaces the calls that may exceed a limit on tokens, so that a rejection arrives before many more are sent.
	overdrawInterval = 20 * time.Millisecond
)

// memberQuota is what a member's responses have said about one API key and model.
type memberQuota struct {
	quota.Account
	sharing         *quota.Sharing // the pool's, if the member has its own API key
	firstAt, usedAt time.Time
	overdrawnAt     time.Time
	responded       bool
	served          bool
	delayed         bool      // the quota has delayed a call since the latest one started
	refusedUntil    time.Time // the member does not have the model
	declinedUntil   time.Time // the member is a region, and has declined a call
	trials          int       // see lease.startTrial
	endpoints       map[string]endpoint
}

// memberQuotas holds a member's quotas by placement.Call.LimitKey. With the member's own API key, that depends on the model alone.
type memberQuotas struct {
	byKey      map[job.Tenant]*memberQuota
	pruneAt    int
	reportedAt time.Time // when a response last stated a limit
}

// find returns the quota of a call, or nil if the member has had no such call lately.
func (qs *memberQuotas) find(call *placement.Call, now time.Time) *memberQuota {
	if q := qs.byKey[call.LimitKey]; q != nil && !q.expired(now) {
		return q
	}
	return nil
}

// use returns the quota of a call, and creates it if needed.
func (qs *memberQuotas) use(call *placement.Call, now time.Time) *memberQuota {
	q := qs.find(call, now)
	if q == nil {
		if qs.byKey == nil {
			qs.byKey = make(map[job.Tenant]*memberQuota)
		}
		if len(qs.byKey) >= qs.pruneAt {
			crowded := len(qs.byKey) >= quota.ManyOwners
			maps.DeleteFunc(qs.byKey, func(_ job.Tenant, q *memberQuota) bool {
				return q.expired(now) || crowded && q.Model == "" && q.Dispensable(q.usedAt, now)
			})
			qs.pruneAt = max(minPruneQuotas, 2*len(qs.byKey))
		}
		q = &memberQuota{Model: call.Model, firstAt: now}
		qs.byKey[call.LimitKey] = q
	}
	q.usedAt = now
	return q
}

func (q *memberQuota) expired(now time.Time) bool { return q.Expired(q.usedAt, quotaIdle, now) }

// quotaWait returns how long a member's quota delays a call. A number of tokens is an estimate, which does not delay a waiting client
// until the member confirms it. overdraft is the delay by that estimate. Another member is then the better choice.
func (m *member) quotaWait(call *placement.Call, now time.Time) (wait, overdraft time.Duration) {
	if call == nil || !isLocal(m) {
		return 0, 0
	}
	q := m.quotas.find(call, now)
	if q == nil {
		return 0, 0
	}
	untestedKey := m.backend.APIKey != "" && !q.responded
	if untestedKey && q.InFlight() >= firstCalls {
		interval := time.Second / time.Duration(max(firstCallsRate, q.InFlight()))
		wait = max(q.firstAt.Add(firstCallsWait).Sub(now), q.usedAt.Add(interval).Sub(now), 0)
	}
	if call.Stalled { // each call gets the member's own response without delay
		q.Resume()
	}
	d := call.Demand
	d.StartBy = time.Time{} // options.outwaited considers all members together
	stated := q.Wait(&d, quota.Ramp{}, now)
	q.delayed = q.delayed || stated > 0
	d.ClientWaits = false
	if overdraft = q.Wait(&d, quota.Ramp{}, now); overdraft > 0 {
		wait = max(wait, q.overdrawnAt.Add(overdrawInterval).Sub(now))
	}
	return max(wait, stated), overdraft
}

// quotaReturn returns when the member's quota has room for a call's estimate, and its pause after a rejection is over.
func (m *member) quotaReturn(call *placement.Call, now time.Time) time.Duration {
	wait, overdraft := m.quotaWait(call, now)
	return max(wait, overdraft, m.limitWait(call, now), m.health.cooldownLeft(now))
}

// DrainTime implements placement.Pools. One of n members must start at least 1/n of the calls.
func (r *Registry) DrainTime(call *placement.Call, d quota.Demand, ahead float64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[call.Pool], time.Now()
	if e == nil {
		return 0
	}
	members, least := e.candidates(call, now), never
	for _, m := range members {
		part := float64(int(ahead) / len(members))
		drain := m.limits.DrainTime(&d.Amounts, part, now)
		drain = m.hostBottleneck(quota.Bottleneck{Drain: drain}, part+1, d.Amounts[ratelimit.InputTokens], now).Drain
		if q := m.quotas.find(call, now); q != nil {
			drain = max(drain, q.DrainTime(&d, part, quota.Ramp{}, now))
		}
		least = min(least, drain)
	}
	if least == never {
		return 0
	}
	return least
}

// charge counts a route's call against its member's quota. Every rejection may pause that quota, whether or not a client waits.
func (l *lease) charge(now time.Time) {
	l.quota = l.member.quotas.use(l.want.Call, now)
	if _, overdraft := l.member.quotaWait(l.want.Call, now); overdraft > 0 {
		l.quota.overdrawnAt = now
	}
	l.quotaTicket.Demand = l.want.Call.Demand
	l.quotaTicket.ClientWaits = true
	l.quotaTicket.Waited, l.quota.delayed = l.quota.delayed, false
	if l.member.backend.APIKey == "" { // the accounts of clients are not compared
		l.quota.Take(&l.quotaTicket, quota.Ramp{}, now)
		return
	}
	l.quota.Backend, l.quota.sharing = l.member.id, &l.pool.sharing
	l.quota.sharing.Take(&l.quota.Account, &l.quotaTicket, now)
}

// learn applies the limits that the head of a response reports.
func (l *lease) learn(limits []ratelimit.Quota, resp *http.Response, now time.Time) {
	q := l.quota
	if q == nil {
		return
	}
	q.responded = true
	if l.want.Call.Browser { // it waits for no quota
		return
	}
	if len(limits) > 0 {
		l.member.quotas.reportedAt = now
	}
	if q.sharing == nil {
		q.Learn(&l.quotaTicket, limits, now)
		return
	}
	q.Organization = cmp.Or(ratelimit.Organization(resp.Header), q.Organization)
	if resp.StatusCode < http.StatusBadRequest {
		q.sharing.Accepted(&l.quotaTicket, limits)
	}
	for _, change := range q.sharing.Learn(&q.Account, &l.quotaTicket, limits, now) {
		other := change.Partner
		log := l.registry.cfg.Logger.With("pool", l.want.Pool, "member", q.Backend, "model", q.Model,
			"other_member", other.Backend, "other_model", other.Model)
		switch {
		case !change.Shared:
			log.Info("quotas are separate after all")
		case other.Backend == q.Backend:
			log.Info("models share one quota")
		default:
			log.Warn("API keys appear to share one quota, so the second adds no throughput")
		}
	}
}

// giveBack returns the quota of a call that the member has not counted.
func (q *memberQuota) giveBack(t *quota.Ticket) {
	if q.sharing == nil {
		q.GiveBack(t)
		return
	}
	q.sharing.GiveBack(&q.Account, t)
}

// settle ends a call's use of its quota. It reports whether the member states its limits. Only the first call has an effect.
func (l *lease) settle(sig *pace.Signal, now time.Time) (statesLimits bool) {
	l.settleLimits(sig, now)
	q, t := l.quota, &l.quotaTicket
	if q == nil {
		return false
	}
	l.endTrial()
	l.quota = nil
	if sig.Status >= http.StatusBadRequest || sig.Unreachable {
		q.giveBack(t)
	}
	switch {
	case sig.QueueFull:
		q.Throttled(t, http.StatusTooManyRequests, ratelimit.Wait(sig.RetryAfter), quota.Ramp{}, now)
	case sig.Throttled:
		q.Throttled(t, sig.Status, ratelimit.Wait(sig.RetryAfter), quota.Ramp{}, now)
	case sig.Status != 0 && !sig.Failed:
		q.Succeeded(t, now)
	}
	q.End(t)
	q.usedAt = now
	return q.ReportsLimits()
}
