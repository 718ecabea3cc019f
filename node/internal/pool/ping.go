package pool

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// lagTick is the period of the timer whose delays show that the node lacks CPU time.
const lagTick = 5 * time.Millisecond

// Ping implements placement.Pools.
func (r *Registry) Ping(ctx context.Context, target string, first congestion.Ping, limit placement.LockedLimit) {
	base, _ := r.healthRequest(target)
	p := pinger{registry: r, check: &check{target: target, address: base}}
	p.run(ctx, first, limit)
}

// pingMember is Ping for a member of a pool.
func (r *Registry) pingMember(ctx context.Context, c *check, first congestion.Ping) {
	p := pinger{registry: r, check: c}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.run(ctx, first, func(use func(*congestion.Plain, time.Time)) {
		r.update(c.pool, func(pool *pool, now time.Time) {
			use(&c.member.slots.auto.Plain, now)
			if p.check = newCheck(c.pool, c.member, nil); pool.find(c.member.id) != c.member {
				cancel()
			}
		})
	})
}

// pinger sends the pings of one backend's adaptive limit, one at a time.
type pinger struct {
	registry *Registry
	check    *check
}

func (p *pinger) run(ctx context.Context, next congestion.Ping, locked placement.LockedLimit) {
	for due := true; due && ctxtime.Sleep(ctx, next.Delay); {
		locked(func(limit *congestion.Plain, now time.Time) {
			p.registry.learned.share(p.check, limit, now)
			limit.Sending(now)
		})
		result := p.ping(ctx, next.Send)
		locked(func(limit *congestion.Plain, now time.Time) {
			limit.Pinged(result, now)
			next, due = limit.NextPing(now)
		})
	}
}

// ping measures the node's own delays even if it sends nothing.
func (p *pinger) ping(ctx context.Context, send bool) (result congestion.PingResult) {
	_, path := p.registry.healthRequest(p.check.target)
	if send && path == "" && !p.isOwnServer(ctx) {
		return congestion.PingResult{Ineligible: true}
	}
	lag := measureLag()
	defer func() { result.Lag = lag() }()
	if !send {
		ctxtime.Sleep(ctx, 2*lagTick)
		return result
	}
	out, sig := p.registry.sendHealthRequest(ctx, *p.check, path, congestion.PingTimeout)
	switch {
	case out.Class == job.Timeout:
	case out.Class != "", out.Status >= http.StatusInternalServerError:
		return result
	case sig.Throttled, slices.ContainsFunc(ratelimit.Quotas(out.Header, time.Now()), isScarce):
		return congestion.PingResult{RateLimited: true}
	}
	return congestion.PingResult{Took: max(out.Took, 1)}
}

// isScarce reports whether pings might use up a quota that real calls need.
func isScarce(q ratelimit.Quota) bool {
	const plenty = 10
	return q.Remaining < max(plenty, q.Limit/2)
}

// healthRequest returns the url and the health_path of the routes to a target. Either may be empty.
func (r *Registry) healthRequest(target string) (base, path string) {
	r.dns.mu.Lock()
	defer r.dns.mu.Unlock()
	for _, route := range r.dns.routes {
		if route.Target() == target { // max makes the choice independent of the map's order
			base, path = max(base, route.URL), max(path, route.HealthPath)
		}
	}
	return base, path
}

// sendHealthRequest sends a GET for path to the backend's host or, if path is empty, a HEAD for the backend's URL.
func (r *Registry) sendHealthRequest(ctx context.Context, c check, path string, timeout time.Duration) (dispatch.Outcome, pace.Signal) {
	request := dispatch.Call{Method: http.MethodHead, Timeout: timeout}
	if path != "" {
		c.address, request.Method, request.URL = job.TargetOf(c.address), http.MethodGet, path
	}
	return r.sendAsSite(ctx, &c, request)
}

// isOwnServer reports whether the backend has no API key and only private addresses.
func (p *pinger) isOwnServer(ctx context.Context) bool {
	return p.check.backend.APIKey == "" && (p.check.backend.Socket() != "" || p.registry.IsPrivate(ctx, p.check.address))
}

// measureLag finds the longest delay of a timer until stop is called. It ignores those within the timer's precision.
func measureLag() (stop func() time.Duration) {
	stopped, total, last := make(chan struct{}), make(chan time.Duration), time.Now()
	go func() {
		var lag time.Duration
		for running := true; running; last = time.Now() {
			select {
			case <-time.After(lagTick):
			case <-stopped:
				running = false
			}
			lag = max(lag, time.Since(last)-2*lagTick)
		}
		total <- lag
	}()
	return func() time.Duration {
		close(stopped)
		return <-total
	}
}

// Basis returns what limits the plain calls to a pool's members.
func (r *Registry) Basis(id string) (basis congestion.Basis) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[id], time.Now()
	if e == nil {
		return congestion.OtherLimit
	}
	for _, m := range e.members {
		b := &m.backend
		onlyAuto := b.Adaptive && b.RPM == 0 && b.SpillAfter == 0 && m.slots.total() == 0 && m.sender.Limiter() == nil
		learned := m.limit > 0 || now.Before(m.pausedUntil) || now.Sub(m.quotas.reportedAt) < quotaIdle
		if !onlyAuto || learned {
			return congestion.OtherLimit
		}
		basis = max(basis, m.slots.auto.Plain.Basis(now))
	}
	return basis
}
