package pool

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

const (
	// lookupInterval is the time between two lookups of a name. The resolver does not report a record's TTL.
	lookupInterval = 2 * time.Second
	lookupTimeout  = 10 * time.Second
)

// LookupIP returns the IPv4 and IPv6 addresses of a name.
type LookupIP func(ctx context.Context, host string) ([]netip.Addr, error)

// dnsNames holds the routes, and the addresses of their backends that have DNS set.
type dnsNames struct {
	changed chan struct{} // capacity 1; wakes Discover
	private sync.Map      // by host name, whether all its addresses are private

	mu        sync.Mutex // guards the fields below; lock it before Registry.mu
	routes    routing.Table
	addresses map[string][]netip.Addr // sorted; has an entry for each name
}

// setRoutes replaces the routes, and keeps the addresses of the names that stay. The caller holds d.mu.
func (d *dnsNames) setRoutes(routes routing.Table) {
	before := d.addresses
	d.routes, d.addresses = routes, make(map[string][]netip.Addr)
	for _, route := range routes {
		for _, b := range route.Backends {
			if host := hostOf(b); host != "" {
				d.addresses[host] = before[host]
			}
		}
	}
	chans.Notify(d.changed)
}

// hostOf returns the name to look up for a backend, or "" if there is none.
func hostOf(b routing.Backend) string {
	if !b.DNS {
		return ""
	}
	return hostname(b.URL)
}

// expand replaces each backend that has DNS set with one for each address. A name without addresses stays one backend, so that it
// keeps its models and its calls fail or wait as they do at any target whose name does not resolve. The caller holds d.mu.
func (d *dnsNames) expand(backends []routing.Backend) (members []routing.Backend) {
	for _, b := range backends {
		addresses := d.addresses[hostOf(b)]
		if len(addresses) == 0 {
			members = append(members, b)
		}
		for _, address := range addresses {
			one := b
			one.Name, one.Address = b.Name+"@"+address.String(), address
			members = append(members, one)
		}
	}
	return members
}

// dnsName is a backend's host name. With dns+, it is expanded.
type dnsName struct {
	host     string
	expanded bool
}

// hosts returns the names to look up.
func (d *dnsNames) hosts() (names []dnsName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for host := range d.addresses {
		names = append(names, dnsName{host, true})
	}
	for _, route := range d.routes {
		for _, host := range namesToWatch(route) {
			if _, expanded := d.addresses[host]; !expanded {
				names = append(names, dnsName{host, false})
			}
		}
	}
	return names
}

// Discover follows the addresses of the routes' backends until ctx ends. Each name has its own goroutine, so that a slow lookup
// delays no other.
func (r *Registry) Discover(ctx context.Context, lookup LookupIP) {
	var group sync.WaitGroup
	defer group.Wait()
	following := make(map[dnsName]context.CancelFunc)
	for {
		hosts := r.dns.hosts()
		for host, stop := range following {
			if !slices.Contains(hosts, host) {
				stop()
				delete(following, host)
			}
		}
		for _, host := range hosts {
			if following[host] == nil {
				hostCtx, stop := context.WithCancel(ctx)
				following[host] = stop
				run := r.watch
				if host.expanded {
					run = r.follow
				}
				group.Go(func() { run(hostCtx, host.host, lookup) })
			}
		}
		if !chans.Await(ctx, r.dns.changed) {
			return
		}
	}
}

// follow looks a name up until ctx ends. A failed lookup keeps the last addresses.
func (r *Registry) follow(ctx context.Context, host string, lookup LookupIP) {
	failing := false
	for ctx.Err() == nil {
		addresses, err := r.lookUp(ctx, host, lookup)
		switch {
		case err == nil:
			r.setAddresses(host, addresses)
		case !failing && ctx.Err() == nil:
			r.cfg.Logger.WarnContext(ctx, "backend lookup failed; keeping the last addresses", "host", host, "error", err)
		}
		failing = err != nil
		ctxtime.Sleep(ctx, lookupInterval)
	}
}

// sorted returns the distinct addresses of a name in order. A name that does not exist has none.
func (lookup LookupIP) sorted(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := lookup(ctx, host)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return nil, nil
	}
	addresses := make([]netip.Addr, len(found))
	for i, address := range found {
		addresses[i] = address.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return oneFamily(slices.Compact(addresses)), err
}

// oneFamily returns either the IPv4 or the IPv6 addresses of a sorted list, whichever are more. A dual-stack host has one of each, and
// DNS does not say which belong together. IPv4 wins a tie, because many servers listen only on 0.0.0.0.
func oneFamily(addresses []netip.Addr) []netip.Addr {
	switch v4 := slices.IndexFunc(addresses, netip.Addr.Is6); {
	case v4 < 0:
		return addresses
	case 2*v4 >= len(addresses):
		return addresses[:v4]
	default:
		return addresses[v4:]
	}
}

// setAddresses updates the pools if the addresses of a name have changed. Calls in flight at a removed member continue.
func (r *Registry) setAddresses(host string, addresses []netip.Addr) {
	d := &r.dns
	d.mu.Lock()
	defer d.mu.Unlock()
	if before, listed := d.addresses[host]; !listed || slices.Equal(before, addresses) {
		return
	}
	d.addresses[host] = addresses
	r.cfg.Logger.Info("backend addresses changed", "host", host, "addresses", len(addresses))
	for _, route := range d.routes {
		if slices.ContainsFunc(route.Backends, func(b routing.Backend) bool { return hostOf(b) == host }) {
			r.setBackends(route.Pool, route)
		}
	}
}
