package pool

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Report implements worker.Pools. Failures and rate limits apply to the member alone, because one bad member must not slow
// down the tenants of the whole pool.
func (r *Registry) Report(to worker.Member, out dispatch.Outcome, sig pace.Signal) pace.Signal {
	l := to.Lease.(*lease)
	if l.crossing != nil {
		return r.reportHop(l, out, sig)
	}
	f := r.feedbackOf(l, &out, &sig)
	whole := pace.Signal{
		Status: sig.Status, Failed: sig.Failed, Isolated: true, Repeated: true, // such a failure slows no tenant down
		Usage: sig.Usage, AccountQueue: sig.AccountQueue, SlowStart: sig.SlowStart, MaxBacklog: sig.MaxBacklog,
		Served: sig.Served, HungUp: sig.HungUp,
	}
	refusal := l.refusalIn(out)
	r.update(to.Pool, func(p *pool, now time.Time) {
		f.overQuota = l.settle(&sig, now)
		l.release(sig.Sample(), now)
		l.countRequest(&out)
		m := l.member
		// The outcome of a request to a member's previous address says nothing about its current address.
		if p.find(to.ID) != m || m.address != to.Address {
			return
		}
		l.recordSample(&out, now)
		before := m.health
		if l.want.Call != nil {
			l.conclude(refusal, out, now)
		}
		f = l.judge(f, refusal, &out, &sig, now)
		if l.record(&f, &out, now) {
			r.evict(to.Pool, p, m.id, evictedFailing)
		}
		l.stays = l.waitsForMember(&f, now)
		r.followHealth(to.Pool, m, before)
		r.probeAfter(l, out, before, now)
		if sig.Down || l.refused {
			l.reportDown(&whole, now)
		}
		if l.refused && refusal.NeedsComparison() {
			whole.Held = true // a second backend must not cost the call a retry
		}
		l.slowTenants(&whole, &f, sig.RetryAfter)
	})
	return whole
}

// judge completes an attempt's feedback from the state of the pool, and changes nothing. The caller holds Registry.mu.
func (l *lease) judge(f feedback, refusal modelapi.Refusal, out *dispatch.Outcome, sig *pace.Signal, now time.Time) feedback {
	if l.saysNothingOfHealth(refusal, *out) {
		f.verdict, f.abandoned = inconclusive, false
	}
	if l.member.seemsHung(&f, now) && l.mayBeSlow(out) {
		f.silentForUser = !l.member.stalls.OutputSince(out.StartedAt)
		if !f.silentForUser || !l.member.users.FailingForOther(l.want.Call.User) {
			f.verdict, f.abandoned = inconclusive, false
		}
	}
	l.allowMaintenancePage(&f, now)
	f.keepsUsers = l.keepsUsers(&f, out)
	f.lastResort = f.verdict == pressure && sig.Throttled && l.lastResort(now)
	switch {
	case f.down:
	case l.concernsOnlySubject(&f, now):
		f.scope = oneSubject
	case l.concernsOnlyUser(&f):
		f.scope = oneUser
	}
	return f
}

// record applies the result of judge, and reports whether the member must be evicted. The caller holds Registry.mu.
func (l *lease) record(f *feedback, out *dispatch.Outcome, now time.Time) (evict bool) {
	l.recordForSubject(f, now)
	l.recordForUser(f, now)
	if l.pool.sticky {
		l.recordSticky(f, out, now)
	}
	if f.verdict == success {
		l.member.hold.Respond()
		l.pool.work.add(l.member, out.Took)
		l.pool.noteServed(out.Took)
	}
	return l.member.observe(*f, now)
}

// waitsForMember reports whether a call stays with a member that is only busy, to keep its session or its cached prompt.
func (l *lease) waitsForMember(f *feedback, now time.Time) bool {
	if f.verdict != pressure && !f.keepsUsers || l.member.health.down() {
		return false
	}
	return l.pool.sticky || l.staysForCache(f.retryAfter, now)
}

// slowTenants completes the pool's signal. A fixed list has no rate that failures could lower, so its tenants slow down as they do at a
// single target. The caller holds Registry.mu.
func (l *lease) slowTenants(whole *pace.Signal, f *feedback, retryAfter pace.RetryAfter) {
	switch {
	case !l.member.static: // the member's own rate falls instead
	case f.verdict == outage && !slices.ContainsFunc(l.pool.members, func(m *member) bool { return !m.health.down() }):
		whole.Isolated = false
	case f.lastResort && l.want.Call == nil: // a call's rejection counts in the member's quota
		whole.Isolated, whole.Throttled, whole.RetryAfter = false, true, retryAfter
	}
}

// feedbackOf returns what an attempt says about its member, as far as that needs no lock.
func (r *Registry) feedbackOf(l *lease, out *dispatch.Outcome, sig *pace.Signal) feedback {
	responded := out.Status != 0 && !out.Silent
	gaveUp := out.Class == job.Timeout || out.Canceled() && !errors.Is(out.Err, hangup.ErrPassed)
	f := feedback{
		verdict: verdictOf(*out, sig), started: out.StartedAt, maxConcurrent: sig.MaxConcurrent.Value,
		hintTTL: r.cfg.HintTTL, broken: out.Class != "" && out.Class != job.Timeout, suspect: l.want.Suspect,
		responded: responded, abandoned: !responded && gaveUp, down: sig.Down,
	}
	if sig.Throttled { // any other Retry-After delays only its job
		f.retryAfter = sig.RetryAfter.Wait
	}
	f.rps, _ = sig.RequestedRate()
	return f
}

// saysNothingOfHealth reports whether a response must not count as a success or a failure of the member. The caller holds Registry.mu.
func (l *lease) saysNothingOfHealth(refusal modelapi.Refusal, out dispatch.Outcome) bool {
	if l.moved { // the health check has already counted the silence
		return true
	}
	ordinaryError := refusal == modelapi.Unexplained && !l.refused
	if refusal == modelapi.NoRefusal || ordinaryError {
		return l.member.health.inferred && out.Status >= http.StatusBadRequest
	}
	return true
}

// followHealth logs a change of a member's health, and schedules the end of a new cooldown. The caller holds r.mu.
func (r *Registry) followHealth(id string, m *member, before health) {
	switch h := &m.health; {
	case h.refusal == modelapi.Unexplained && h.refusal != before.refusal:
		r.cfg.Logger.Warn("backend refuses the calls that others serve", "pool", id, "member", m.id, "response", m.lastRefusal)
	case h.refusal != modelapi.NoRefusal && h.refusal != before.refusal:
		r.cfg.Logger.Warn("backend refuses its API key", "pool", id, "member", m.id, "no_credit", h.refusal == modelapi.NoCredit)
	case h.down() && !before.down():
		r.cfg.Logger.Warn("pool member is failing", "pool", id, "member", m.id)
	case before.down() && !h.down():
		r.cfg.Logger.Info("pool member recovered", "pool", id, "member", m.id)
	}
	h := &m.health
	newCooldown := before.healthy() || h.since.After(before.since)
	if !h.healthy() && newCooldown {
		time.AfterFunc(h.cooldown, func() { r.refresh(id) })
	}
}

// verdictOf classifies an attempt.
func verdictOf(out dispatch.Outcome, sig *pace.Signal) verdict {
	unsent := out.Class != "" && !out.MaybeExecuted
	switch status := out.Status; {
	case sig.Exhausted, sig.OfUser, out.Class != "" && !sig.Failed: // the dispatcher does not set Failed for a failure within the node
		return inconclusive
	case status == http.StatusRequestTimeout, status == http.StatusTooEarly, status == http.StatusTooManyRequests, sig.QueueFull:
		return pressure
	case unsent, status == http.StatusServiceUnavailable && sig.Failed:
		return outage
	case out.Class != "", status >= http.StatusInternalServerError && sig.Failed:
		return failure
	case sig.Failed: // a rate limit that the member reports with another status, such as 403
		return pressure
	}
	return success
}
