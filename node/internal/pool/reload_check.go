package pool

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// The time that new backends have to start, and the time that the current ones then have to respond.
const newBackendsTime, currentBackendsTime = 2500 * time.Millisecond, time.Second

var errNoResponse = errors.New("no response in time")

// CheckRoutes returns an error for each route that works now, and would have no working backend in the next table.
func (r *Registry) CheckRoutes(ctx context.Context, current, next routing.Table) []error {
	problems := make([]error, len(current))
	var group sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(current)) {
		from := current[name]
		if to := successor(from, next); to != nil {
			group.Go(func() {
				if err := r.checkChange(ctx, poolOwner(from, current), poolOwner(to, next)); err != nil {
					problems[i] = fmt.Errorf("route %s works now, but would have no working backend: %w", to.Name, err)
				}
			})
		}
	}
	group.Wait()
	return slices.DeleteFunc(problems, func(err error) bool { return err == nil })
}

// successor returns the route that takes over a route's port or else its name, or nil.
func successor(route *routing.Route, next routing.Table) *routing.Route {
	for _, other := range next {
		if route.Listen != "" && other.Listen == route.Listen {
			return other
		}
	}
	return next[route.Name]
}

// poolOwner returns the route that lists a route's backends.
func poolOwner(route *routing.Route, table routing.Table) *routing.Route {
	if owner := table[route.Pool]; owner != nil && owner.Backends != nil {
		return owner
	}
	return route
}

// ownBackends leaves out the other regions, because they may be about to load the same file.
func ownBackends(route *routing.Route) []routing.Backend {
	if route.URL != "" {
		return []routing.Backend{{URL: route.URL}}
	}
	return slices.DeleteFunc(slices.Clone(route.Backends), func(b routing.Backend) bool { return b.Regions != nil })
}

// splitBackends returns those of a route's backends that the other route reaches and checks in the same way, and the rest.
func splitBackends(route, other *routing.Route) (shared, rest []routing.Backend) {
	others, sameTLS := ownBackends(other), route.CA == other.CA && route.ServerName == other.ServerName
	for _, b := range ownBackends(route) {
		same := func(o routing.Backend) bool { return o.Location() == b.Location() && o.HealthPath == b.HealthPath }
		if sameTLS && slices.ContainsFunc(others, same) {
			shared = append(shared, b)
		} else {
			rest = append(rest, b)
		}
	}
	return shared, rest
}

// checkChange returns why the next version of a route would not work, unless the current one does not work either.
func (r *Registry) checkChange(ctx context.Context, from, to *routing.Route) error {
	kept, added := splitBackends(to, from)
	_, dropped := splitBackends(from, to)
	localUp, regionUp := r.Up(from.Pool)
	losesRegistered := from.Backends == nil && localUp
	losesUnlisted := losesRegistered || regionUp && !to.HasRegions()
	if len(kept)+len(added) == 0 || len(dropped) == 0 && !losesUnlisted {
		return nil
	}
	failure := r.awaitAny(ctx, to, slices.Concat(added, kept), newBackendsTime)
	if failure == nil || losesUnlisted {
		return failure
	}
	err := r.awaitAny(ctx, from, dropped, currentBackendsTime)
	onlyBusy := errors.Is(err, errNoResponse) && (localUp || from.Pool == "")
	if err == nil || onlyBusy {
		return failure
	}
	return nil
}

// awaitAny returns nil once a backend passes a health check, or else the first one's error. A hosted provider passes without a request.
func (r *Registry) awaitAny(ctx context.Context, route *routing.Route, backends []routing.Backend, limit time.Duration) error {
	if slices.ContainsFunc(backends, func(b routing.Backend) bool { return routing.IsHosted(b.URL) }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return anyPasses(ctx, backends, func(ctx context.Context, b routing.Backend) error {
		if b.SpillAfter > 0 && len(backends) > 1 { // it may scale from zero, so the others go first
			ctxtime.Sleep(ctx, limit/2)
		}
		failure := errNoResponse
		for ; ctx.Err() == nil; ctxtime.Sleep(ctx, connectInterval) {
			err := r.checkBackend(ctx, route.Target(), b)
			if err == nil {
				return nil
			}
			if deadline, _ := ctx.Deadline(); time.Now().Before(deadline) {
				failure = err
			}
		}
		return fmt.Errorf("%s: %w", b.Location(), failure)
	})
}

// anyPasses tests at least one backend, all in parallel. It returns nil once one passes, or else the first one's error.
func anyPasses(ctx context.Context, backends []routing.Backend, test func(context.Context, routing.Backend) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make([]error, len(backends))
	var group sync.WaitGroup
	for i, b := range backends {
		group.Go(func() {
			if results[i] = test(ctx, b); results[i] == nil {
				cancel()
			}
		})
	}
	group.Wait()
	if slices.Contains(results, nil) {
		return nil
	}
	return results[0]
}

// checkBackend sends one health request to each address of a backend, which need not be a member.
func (r *Registry) checkBackend(ctx context.Context, target string, b routing.Backend) error {
	var names dnsNames
	if host := hostOf(b); host != "" {
		found, _ := r.cfg.LookupIP.sorted(ctx, host) // the request reports a name that does not resolve
		names.addresses = map[string][]netip.Addr{host: found}
	}
	return anyPasses(ctx, names.expand([]routing.Backend{b}), func(ctx context.Context, b routing.Backend) error {
		out, _ := r.sendHealthRequest(ctx, check{target: target, address: b.URL, backend: b}, b.HealthPath, 0)
		switch {
		case out.Status == 0:
			return out.Err
		case failsCheck(out.Status, b.HealthPath):
			return fmt.Errorf("the health check got status %d", out.Status)
		}
		return nil
	})
}
