package pool

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// lagTick is the period of the timer whose delays show that the node lacks CPU time.
const lagTick = 2 * time.Millisecond

// pinger sends the pings of one backend's adaptive limit, one at a time.
type pinger struct {
	registry *Registry
	check    *check
	target   string
}

// Pinger implements placement.Pingers.
func (r *Registry) Pinger(target string) func(context.Context, adaptive.Ping) adaptive.PingResult {
	return (&pinger{registry: r, check: &check{}, target: target}).ping
}

// pingMember sends a member's pings for as long as one is due.
func (r *Registry) pingMember(ctx context.Context, c *check, next adaptive.Ping) {
	p, limit := pinger{registry: r, check: c, target: job.PoolTarget(c.pool)}, &c.member.slots.auto.Plain
	for due := true; due && ctx.Err() == nil; {
		result := p.ping(ctx, next)
		r.update(c.pool, func(pool *pool, now time.Time) {
			limit.Pinged(result, now)
			next, due = limit.NextPing(now)
			due = due && pool.find(c.member.id) == c.member
			p.check = newCheck(c.pool, c.member, nil)
		})
	}
}

func (p *pinger) ping(ctx context.Context, ping adaptive.Ping) adaptive.PingResult {
	if !ctxtime.Sleep(ctx, ping.Delay) || !ping.Send {
		return adaptive.PingResult{}
	}
	base, path := p.registry.healthRequest(p.target)
	p.check.address = cmp.Or(p.check.address, base)
	if path == "" && !p.isOwnServer(ctx) {
		return adaptive.PingResult{Ineligible: true}
	}
	lag := measureLag()
	out, sig := p.registry.sendHealthRequest(ctx, *p.check, path, adaptive.PingTimeout)
	result := adaptive.PingResult{Took: max(out.Took, 1), Lag: lag()}
	switch {
	case out.Class == job.Timeout:
	case out.Class != "", out.Status >= http.StatusBadGateway:
		return adaptive.PingResult{}
	case sig.Throttled, len(ratelimit.Quotas(out.Header, time.Now())) > 0:
		return adaptive.PingResult{RateLimited: true}
	}
	return result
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
	return r.send(ctx, &c, request)
}

// isOwnServer reports whether the backend has no API key and only private addresses.
func (p *pinger) isOwnServer(ctx context.Context) bool {
	return p.check.backend.APIKey == "" && (p.check.backend.Socket() != "" || p.registry.IsPrivate(ctx, p.check.address))
}

// measureLag sums the delays of a timer until stop is called. It ignores those within the timer's precision.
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
			lag += max(time.Since(last)-2*lagTick, 0)
		}
		total <- lag
	}()
	return func() time.Duration {
		close(stopped)
		return <-total
	}
}

// Basis returns what limits the plain calls to a pool's members.
func (r *Registry) Basis(id string) (basis adaptive.Basis) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[id], time.Now()
	if e == nil {
		return adaptive.OtherLimit
	}
	for _, m := range e.members {
		b := &m.backend
		onlyAuto := b.Adaptive && b.RPM == 0 && b.SpillAfter == 0 && m.slots.total() == 0
		learned := m.limit > 0 || now.Before(m.pausedUntil) || now.Sub(m.quotas.reportedAt) < quotaIdle
		if !onlyAuto || learned {
			return adaptive.OtherLimit
		}
		basis = max(basis, m.slots.auto.Plain.Basis(now))
	}
	return basis
}
