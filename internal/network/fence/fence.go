// Package fence limits where the requests of user tokens go. PublicOnly keeps them from private addresses. A Fence
// keeps them from the backends of routes that limit or isolate users, because a job for such a backend would escape
// both. A request's context carries these rules to package egress, which applies them to each redirect and connection.
//
// A user may still send jobs with an API key of their own to a known provider, or to a public backend for which the route has an
// API key, because such a server checks API keys itself. Behind an outbound proxy, the node resolves a user's host name itself, and
// allows a name that it cannot resolve within a second.
package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
)

// Error reports a destination that is behind a Fence.
type Error struct{ Route string }

func (e *Error) Error() string {
	return "it is a backend that a user token reaches only through /via/" + e.Route
}

// Backend is a server of a route.
type Backend struct {
	Route, URL string
	// HasKey is set if the route holds the server's API key. At a public address, such a server protects itself.
	HasKey bool
}

// Network resolves addresses.
type Network struct {
	LookupIP       func(ctx context.Context, host string) ([]netip.Addr, error)
	InterfaceAddrs func() ([]net.Addr, error)
}

// Fence is an immutable set of backends. It resolves their names at each check, so it follows a backend that moves.
type Fence struct {
	network   Network
	backends  []Backend
	endpoints []endpoint // of backends
}

// New returns a Fence.
func New(network Network, backends []Backend) *Fence {
	f := &Fence{network: network, backends: backends, endpoints: make([]endpoint, len(backends))}
	for i, b := range backends {
		e := parseEndpoint(AddressOf(b.URL))
		if _, isProvider := catalog.AtHost(e.name); !isProvider { // a user may have an account there
			f.endpoints[i] = e
		}
	}
	return f
}

// Has reports whether f was made of exactly these backends. f may be nil.
func (f *Fence) Has(backends []Backend) bool { return f != nil && slices.Equal(f.backends, backends) }

type contextKey struct{}

// NewContext returns a context whose requests are subject to f, unless f is nil.
func NewContext(ctx context.Context, f *Fence) context.Context {
	if f == nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, f)
}

// FromContext returns the Fence of ctx, or nil.
func FromContext(ctx context.Context) *Fence {
	f, _ := ctx.Value(contextKey{}).(*Fence)
	return f
}

// AddressOf returns the host:port of an HTTP or WebSocket URL, or "" if the URL has no host.
func AddressOf(rawURL string) string {
	u, err := url.Parse(rawURL)
	switch {
	case err != nil || u.Host == "":
		return ""
	case u.Scheme == "https", u.Scheme == "wss":
		return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))
}

// CheckName returns an *Error if address, a host:port, names a backend as its route does. It makes no DNS lookup.
func (f *Fence) CheckName(address string) error {
	to := parseEndpoint(address)
	for i, b := range f.backends {
		named := to.port != 0 && to == f.endpoints[i]
		if named && (!b.HasKey || IsPrivate(to.addr)) {
			return &Error{b.Route}
		}
	}
	return nil
}

// CheckResolved returns an *Error if address, whose host has resolved to ip, leads to a backend. If that depends on a DNS lookup
// which fails, it returns the lookup's error.
func (f *Fence) CheckResolved(ctx context.Context, address string, ip netip.Addr) error {
	to, ip := parseEndpoint(address), ip.WithZone("").Unmap()
	for i, b := range f.backends {
		backend := f.endpoints[i]
		if backend.port != to.port {
			continue
		}
		mayShareAddress := to.isWebsite() && backend.isWebsite()
		exemptIfPublic := b.HasKey || mayShareAddress
		if !IsPrivate(ip) && exemptIfPublic {
			continue
		}
		addrs, err := f.resolve(ctx, backend)
		if err != nil {
			return fmt.Errorf("cannot tell the host from a backend of the route %s: %w", b.Route, err)
		}
		if slices.ContainsFunc(addrs, func(a netip.Addr) bool { return f.sameMachine(a.WithZone("").Unmap(), ip) }) {
			return &Error{b.Route}
		}
	}
	return nil
}

// CheckProxied is CheckResolved for an address that a proxy resolves. It allows a name that only the proxy can resolve.
func (f *Fence) CheckProxied(ctx context.Context, address string) error {
	to := parseEndpoint(address)
	if !slices.ContainsFunc(f.endpoints, func(e endpoint) bool { return e.port == to.port }) {
		return nil
	}
	addrs, _ := f.resolve(ctx, to)
	for _, ip := range addrs {
		if blocked, ok := errors.AsType[*Error](f.CheckResolved(ctx, address, ip)); ok {
			return blocked
		}
	}
	return nil
}

func (f *Fence) resolve(ctx context.Context, e endpoint) ([]netip.Addr, error) {
	if e.addr.IsValid() {
		return []netip.Addr{e.addr}, nil
	}
	addrs, err := f.network.LookupIP(ctx, e.name)
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return nil, nil
	}
	return addrs, err
}

// sameMachine treats all addresses of this machine as one, because a server at localhost often listens on all of them.
func (f *Fence) sameMachine(a, b netip.Addr) bool { return a == b || f.isLocal(a) && f.isLocal(b) }

func (f *Fence) isLocal(ip netip.Addr) bool {
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	own, _ := f.network.InterfaceAddrs() // a sandbox may hide them
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}

// sharedSpace is the range of RFC 6598, which Tailscale and some Kubernetes networks use.
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPrivate reports whether an address cannot be reached from the internet.
func IsPrivate(ip netip.Addr) bool {
	reserved := ip.IsValid() && !ip.IsGlobalUnicast()
	return reserved || ip.IsPrivate() || sharedSpace.Contains(ip)
}

// endpoint is a host and a port in canonical form. It has either addr or name. The zero value matches nothing.
type endpoint struct {
	addr netip.Addr
	name string
	port int
}

func parseEndpoint(address string) (e endpoint) {
	host, port, _ := net.SplitHostPort(address)
	e.addr, e.name, _ = hostname.Parse(host) // the egress guard blocks an invalid host
	e.port, _ = strconv.Atoi(port)
	return e
}

// isWebsite reports whether e may be one of the many names that a CDN serves at one address.
func (e endpoint) isWebsite() bool { return e.name != "" && (e.port == 80 || e.port == 443) }
