package pool

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// Acquire implements worker.Pools.
func (r *Registry) Acquire(ctx context.Context, id, avoid string) (worker.Member, bool) {
	memberID, wait, ok := r.pick(id, avoid)
	if !ok {
		return worker.Member{}, false
	}
	if wait > 0 && !ctxtime.Sleep(ctx, wait) {
		return worker.Member{}, false
	}
	return r.confirm(id, memberID)
}

func (r *Registry) pick(id, avoid string) (memberID string, wait time.Duration, ok bool) {
	shares := r.cfg.Shares()
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		if m, wait := e.pick(avoid, shares, time.Now()); m != nil {
			return m.id, wait, true
		}
	}
	return "", 0, false
}

// confirm returns a picked member's current address. It returns false if the member has left or asked for a pause meanwhile.
func (r *Registry) confirm(id, memberID string) (worker.Member, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		if m := e.find(memberID); m != nil && m.weight(time.Now()) > 0 {
			return worker.Member{Pool: id, ID: m.id, Address: m.address}, true
		}
	}
	return worker.Member{}, false
}

// Report implements worker.Pools. Failures and rate limits apply to the member alone, because one bad member must not slow
// down the tenants of the whole pool.
func (r *Registry) Report(to worker.Member, out dispatch.Outcome, sig pace.Signal) pace.Signal {
	f := feedback{verdict: verdictOf(out, &sig), started: out.StartedAt, retryAfter: sig.RetryAfter.Wait, rpsTTL: r.cfg.HintTTL}
	f.rps, _ = sig.RequestedRate()
	r.update(to.Pool, func(p *pool, now time.Time) {
		// The outcome of a request to a member's previous address says nothing about its current address.
		if m := p.find(to.ID); m != nil && m.address == to.Address && m.observe(f, now) {
			r.evict(to.Pool, p, m.id, evictedFailing)
		}
	})
	return pace.Signal{
		Status: sig.Status, Failed: sig.Failed, Isolated: true, Repeated: true, // such a failure slows no tenant down
		Usage: sig.Usage, AccountQueue: sig.AccountQueue, SlowStart: sig.SlowStart, MaxBacklog: sig.MaxBacklog,
	}
}

// verdictOf classifies an attempt.
func verdictOf(out dispatch.Outcome, sig *pace.Signal) verdict {
	switch status := out.Status; {
	case sig.Exhausted, out.Class != "" && !sig.Failed: // the dispatcher does not set Failed for a failure within the node
		return inconclusive
	case status == http.StatusRequestTimeout, status == http.StatusTooEarly, status == http.StatusTooManyRequests:
		return pressure
	case out.Class != "", status >= http.StatusInternalServerError && sig.Failed:
		return failure
	case sig.Failed: // a rate limit that the member reports with another status, such as 403
		return pressure
	}
	return success
}
