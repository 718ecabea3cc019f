package pool

import (
	"context"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxWatchInterval is the longest time between the lookups of a name without dns+.
const maxWatchInterval = time.Minute

// IsPrivate reports whether the host of a backend's URL has only private addresses. It waits for a lookup only if the name is not known yet.
// A name that only a proxy can resolve counts as public.
func (r *Registry) IsPrivate(ctx context.Context, rawURL string) bool {
	host := hostname(job.TargetOf(rawURL))
	if ip, err := netip.ParseAddr(host); err == nil {
		return fence.IsPrivate(ip)
	}
	if private, known := r.dns.private.Load(host); known {
		return private.(bool)
	}
	addresses, err := r.lookUp(ctx, host, r.cfg.LookupIP)
	if len(addresses) == 0 && ctx.Err() == nil {
		r.dns.private.LoadOrStore(host, false)
		if err == nil { // a container's name exists only once it has started
			time.AfterFunc(lookupInterval, func() { r.dns.private.CompareAndDelete(host, false) })
		}
	}
	return allPrivate(addresses)
}

func hostname(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

func allPrivate(addresses []netip.Addr) bool {
	return len(addresses) > 0 && !slices.ContainsFunc(addresses, func(ip netip.Addr) bool { return !fence.IsPrivate(ip) })
}

// lookUp returns the addresses of a name, and records for IsPrivate what they are.
func (r *Registry) lookUp(ctx context.Context, host string, lookup LookupIP) ([]netip.Addr, error) {
	addresses, err := lookup.sorted(ctx, host)
	if len(addresses) > 0 {
		r.dns.private.Store(host, allPrivate(addresses))
	}
	return addresses, err
}

// namesToWatch returns the host names of a route that may be those of one's own servers.
func namesToWatch(route *routing.Route) (hosts []string) {
	for _, base := range route.BaseURLs() {
		host := hostname(base)
		if _, err := netip.ParseAddr(host); err != nil && host != "localhost" && !routing.IsHosted(base) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// watch looks up a name without dns+ until ctx ends, and warns once if it stands for several servers. Public addresses usually
// belong to one service's load balancers.
func (r *Registry) watch(ctx context.Context, host string, lookup LookupIP) {
	var wait time.Duration
	for warned := false; ctx.Err() == nil; {
		addresses, _ := r.lookUp(ctx, host, lookup)
		if !warned && len(addresses) > 1 && allPrivate(addresses) {
			warned = true
			r.cfg.Logger.WarnContext(ctx, "a backend's name has several addresses, but counts as one backend; "+
				"put dns+ before its URL to balance and check each", "host", host, "addresses", len(addresses))
		}
		wait = backoff.Next(wait, lookupInterval, maxWatchInterval)
		ctxtime.Sleep(ctx, wait)
	}
}
