// Package egress is the node's outbound HTTP client. Every outgoing request goes through a Client.
//
// A Client never connects to an address that its Guard blocks, however the address is spelled. It follows redirects only if
// configured to, adds no headers of its own, decodes no bodies and ignores proxy variables. If the target may have read a request, the
// Client resends it only if its method is safe (RFC 9110, 9.2.1). A request that the target certainly did not read is resent
// with its whole body. Every failure is an *Error with a Cause.
//
// A request takes one of two paths. HTTP/1.1, with or without TLS, uses this package's own connection pool, where the caller's
// goroutine writes the request and reads the response. That saves a quarter of a job's CPU time over net/http's Transport, which
// spends its time passing requests and responses between goroutines. The Transport serves WebSocket handshakes, hosts with
// unusual names, and hosts that choose HTTP/2 in the pool's TLS handshake; it takes over that first connection. Both paths parse
// responses with http.ReadResponse, except that the pool has a fast path for simple headers. The same tests cover both paths.
// The frames of an HTTP/2 connection are written in batches; see writeBatcher. Uploads to a site avoid HTTP/2; see needsOwnConn.
//
// The package does not retry failed attempts or limit rates, and has no notion of jobs. Only the request's deadline and its
// context limit how long a response may take.
package egress

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
)

// Config configures a Client. The zero value is usable.
type Config struct {
	// Public also blocks private, loopback and other addresses that are not globally reachable. See Guard for the addresses
	// that are always blocked.
	Public bool
	// UsersReachPrivate gives the requests of user tokens the same guard as all others. Otherwise theirs is public.
	UsersReachPrivate bool
	// Allow lists exemptions from the guard: CIDRs, addresses and host names.
	Allow []string
	// Dial replaces the system dialer and must resolve names itself. The guard checks the address before the call and the
	// connection's remote address after it. The connections must honor deadlines, and Close must interrupt their reads and
	// writes.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// WatchDial, if not nil, is called before each dial to a host:port, and done after it. abort makes the dial fail with an error.
	WatchDial func(ctx context.Context, address string, abort func(error)) (done func(error))
	// Proxy returns the http:// URL of the proxy for a destination's scheme and host, or nil to connect directly. Proxy may be
	// nil. The guard checks a proxied host as written, but the proxy resolves it.
	Proxy func(destination *url.URL) *url.URL
	// Resolver resolves names for the system dialer. If nil, the default resolver is used.
	Resolver *net.Resolver
	// LookupIP, if not nil, returns the addresses to which a dial resolves a name. The client then looks up the names in use every few
	// seconds, and sends no further requests to addresses that have left.
	LookupIP func(ctx context.Context, host string) ([]netip.Addr, error)
	// TLS configures TLS connections. If nil, the system's root certificates are used.
	TLS *tls.Config
	// Authorities, if not nil, replaces the system's root certificates for each new connection.
	Authorities *cafile.File
	// DialTimeout limits the time to connect, including the DNS lookup. It applies again to the TLS handshake. 0 means 10 s.
	DialTimeout time.Duration
	// ResponseHeaderBytes limits the size of a response header. 0 means 64 KiB.
	ResponseHeaderBytes int64
	// FollowRedirects is the number of redirects that a request may follow, at most 5. With 0, Do returns the redirect
	// response.
	FollowRedirects int
	// Secret reports whether a header must be dropped on a redirect to another scheme, host or port. It is required if
	// FollowRedirects is set.
	Secret func(header string) bool
	// HopAllowed reports whether a redirect to host may be followed. If not, Do returns the redirect response. A nil
	// HopAllowed allows every host that the guard allows.
	HopAllowed func(host string) bool
	// Context is an optional optimization: the context that most requests use. For HTTP/1.1 the client watches it once
	// instead of once per request. Canceling it does not affect requests that use another context.
	Context context.Context
	// MaxIdleConns limits the idle connections in each of the client's pools. The default and the maximum are 1024.
	MaxIdleConns int
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// The idle pool is sized for the concurrency that a node reaches, because opening a connection costs twice as much as a
// request. A larger pool would cost memory and file descriptors.
const (
	maxIdleConns        = 1024
	maxIdleConnsPerHost = 256
	idleConnTimeout     = 90 * time.Second
)

const (
	defaultDialTimeout   = 10 * time.Second
	defaultHeaderBytes   = 64 << 10
	maxFollowedRedirects = 5
)

// Client sends requests. It is safe for concurrent use.
type Client struct {
	dialer     *dialer
	pool       *connPool
	transports *transportSelector
	pinned     *pinnedClients
	follow     redirectPolicy
}

// New returns a Client without opening any connection. The error lists every invalid field of cfg.
func New(cfg Config) (*Client, error) {
	guard, err := NewGuard(cfg.Public, cfg.Allow)
	if cfg.FollowRedirects < 0 || cfg.FollowRedirects > maxFollowedRedirects {
		err = errors.Join(err, errors.New("egress can follow only 0 to 5 redirects"))
	}
	if cfg.FollowRedirects > 0 && cfg.Secret == nil {
		err = errors.Join(err, errors.New("egress: following redirects requires Secret, to identify secret headers"))
	}
	m, merr := newMetrics(cfg.Registerer)
	if err := errors.Join(err, merr); err != nil {
		return nil, err
	}
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, defaultDialTimeout)
	cfg.ResponseHeaderBytes = cmp.Or(cfg.ResponseHeaderBytes, defaultHeaderBytes)
	if cfg.MaxIdleConns == 0 || cfg.MaxIdleConns > maxIdleConns {
		cfg.MaxIdleConns = maxIdleConns
	}
	c := &Client{
		dialer: newDialer(cfg, guard, m),
		follow: redirectPolicy{max: cfg.FollowRedirects, secret: cfg.Secret, allowed: cfg.HopAllowed},
	}
	newPools := func(of *Client, server *Server) {
		cfg := cfg
		cfg.TLS = server.applyTo(cfg.TLS)
		of.pool = newConnPool(cfg, c.dialer)
		of.transports = newTransportSelector(of.pool.newTransport, m)
	}
	newPools(c, nil)
	c.pinned = &pinnedClients{newPools: newPools, clients: make(map[pin]*pinnedClient)}
	return c, nil
}

// WithoutRedirects returns a client that does not follow redirects. It shares its connections with c, and closing either
// client closes both.
func (c *Client) WithoutRedirects() *Client {
	same := *c
	same.follow = redirectPolicy{}
	return &same
}

// Dial opens a connection for a protocol other than HTTP, subject to the guard. Client.Close also closes that connection.
func (c *Client) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	via := c.dialer.proxyFor(address, "https", "http")
	p := c.dialer.pinOf(ctx)
	if err := checkFence(ctx, p.fence, address, via); err != nil {
		return nil, err
	}
	conn, err := c.dialer.dial(context.WithValue(ctx, pinKey{}, p), network, address, via)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// Do sends a request and returns the response. The caller must close the body, and only one goroutine at a time may use it.
// Every error is an *Error, including errors from reading the body. If ctx has an
// httptrace.ClientTrace, Do calls at least its GotConn and Got1xxResponse hooks. After a redirect, the response's Request has
// the final URL, and its Response is the redirect.
func (c *Client) Do(ctx context.Context, r Request) (*http.Response, error) {
	u, err := r.target()
	if err != nil {
		return nil, &Error{Cause: Unsendable, Err: err}
	}
	r.Host = cmp.Or(r.Host, r.Server.Host(u))
	p := c.dialer.pinOf(ctx)
	p.server = r.Server
	if r.Address.IsValid() {
		p.host, p.address = strings.ToLower(u.Hostname()), r.Address
	}
	if p != (pin{}) {
		ctx, c = c.pinnedTo(ctx, p)
	}
	a := newAttempt(ctx, c, r, u)
	var redirect *http.Response
	for followed := 0; ; followed++ {
		if p.fence != nil {
			address := net.JoinHostPort(a.url.Hostname(), port(a.url))
			if err := checkFence(ctx, p.fence, address, c.dialer.proxyFor(a.url.Host, a.url.Scheme)); err != nil {
				return nil, &Error{Cause: Blocked, Sent: followed > 0, Err: err}
			}
		}
		resp, err := a.send()
		if err != nil {
			return nil, a.fail(err)
		}
		if redirect != nil {
			resp.Request = &http.Request{Method: a.request.Method, URL: a.url, Response: redirect}
		}
		next, to := c.follow.next(a.request, a.url, resp)
		if to == nil || followed == c.follow.max {
			return resp, nil
		}
		drain(resp)
		redirect = resp
		a.request, a.url = next, to
	}
}

// Conns returns the number of open connections, idle or not.
func (c *Client) Conns() int {
	c.dialer.mu.Lock()
	defer c.dialer.mu.Unlock()
	return len(c.dialer.conns)
}

// CloseIdleHTTP2 closes the idle HTTP/2 connections, which Config.MaxIdleConns does not limit.
func (c *Client) CloseIdleHTTP2() {
	c.transports.closeIdle()
	c.pinned.mu.Lock()
	pinned := maps.Clone(c.pinned.clients)
	c.pinned.mu.Unlock()
	for _, own := range pinned {
		own.transports.closeIdle()
	}
}

// Close closes all connections, including those in use, and makes the client unusable. Call it when no request is in flight.
func (c *Client) Close() {
	c.dialer.close()
	c.pool.close()
	c.transports.closeIdle()
	c.pinned.close()
}
