package egress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
)

// dialer opens connections that the guard allows, and tracks them.
//
// mu guards conns, byEnds, names and closed, so that close also catches a connection whose dial is still in progress.
type dialer struct {
	guard      *Guard
	userGuard  *Guard                                                               // nil if user tokens have no guard of their own
	customDial func(ctx context.Context, network, address string) (net.Conn, error) // nil: use system
	proxy      func(*url.URL) *url.URL                                              // nil: no proxy
	lookup     func(ctx context.Context, host string) ([]netip.Addr, error)         // nil: do not follow DNS
	watch      func(context.Context, string, func(error)) func(error)               // may be nil
	system     net.Dialer
	timeout    time.Duration // for one dial, including the DNS lookup
	metrics    *metrics

	ctx    context.Context // canceled by close, to abort dials in progress
	cancel context.CancelFunc

	sharedDone <-chan struct{} // Done channel of Config.Context, or nil
	stopWatch  func() bool     // stops watching Config.Context

	batches sync.Pool // of *bytes.Buffer, so that an idle connection's writeBatcher holds no buffer

	shortage atomic.Pointer[shortage] // the latest
	paused   sync.Map                 // by host name, the func that starts its lookup; see resume
	lookups  chan struct{}            // a semaphore for lookUp, whose sockets no attempt has reserved

	mu     sync.Mutex
	conns  map[*conn]connEnds
	byEnds map[connEnds]*conn
	names  map[string]*name
	closed bool
}

func newDialer(cfg Config, guard *Guard, m *metrics) *dialer {
	d := &dialer{
		guard:      guard,
		customDial: cfg.Dial,
		proxy:      cfg.Proxy,
		watch:      cfg.WatchDial,
		lookup:     cfg.LookupIP,
		lookups:    make(chan struct{}, max(cfg.MaxIdleConns/4, 1)),
		names:      make(map[string]*name),
		timeout:    cfg.DialTimeout,
		metrics:    m,
		conns:      make(map[*conn]connEnds),
		byEnds:     make(map[connEnds]*conn),
		system: net.Dialer{
			Resolver: cfg.Resolver,
			// TCP keep-alive detects a vanished peer within 30 s, so that no attempt waits forever.
			KeepAliveConfig: net.KeepAliveConfig{
				Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3,
			},
		},
	}
	if !cfg.Public && !cfg.UsersReachPrivate {
		d.userGuard = guard.forUsers()
	}
	d.batches.New = func() any { return new(bytes.Buffer) }
	d.ctx, d.cancel = context.WithCancel(context.Background())
	if cfg.Context != nil {
		d.sharedDone = cfg.Context.Done()
		d.stopWatch = context.AfterFunc(cfg.Context, func() { d.closeMatching(func(c *conn) bool { return c.usesSharedCtx.Load() }) })
	}
	return d
}

// dial connects to address, which is host:port. A failed dial returns a *BlockedError or an error of package net.
func (d *dialer) dial(ctx context.Context, network, address string, via proxyHop) (*conn, error) {
	c, host, err := d.connectWatched(ctx, network, address, via)
	if err != nil && d.ctx.Err() != nil {
		err = net.ErrClosed // the dial failed because the client was closed
	}
	if err != nil {
		if blocked, ok := errors.AsType[*BlockedError](err); ok {
			d.metrics.dials.WithLabelValues(dialBlocked).Inc()
			return nil, blocked
		}
		d.metrics.dials.WithLabelValues(dialFailed).Inc()
		if _, ok := errors.AsType[*net.OpError](err); !ok {
			err = &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return nil, err
	}
	d.metrics.dials.WithLabelValues(dialOK).Inc()
	return d.track(c, address, host)
}

// connect returns a connection and the host at its other end, which may be a proxy or a pinned address. It calls exhausted
// whenever it must wait for a socket.
func (d *dialer) connect(ctx context.Context, network, address string, via proxyHop, exhausted func(error)) (c net.Conn, peer string, err error) {
	if p, _ := ctx.Value(pinKey{}).(pin); p.server != nil && p.server.Socket != "" {
		c, err = d.connectSocket(ctx, p.server.Socket)
		return c, "", err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, "", err
	}
	to, guard, err := d.resolve(ctx, host, port)
	if err == nil && via.proxy != nil && !via.forward {
		err = d.checkProxied(ctx, guard, to)
	}
	if err != nil && !via.forward { // otherwise the address is the proxy's
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	stop := context.AfterFunc(d.ctx, cancel)
	defer stop()

	address = net.JoinHostPort(to, port)
	for {
		if via.proxy != nil {
			to = via.proxy.Hostname()
			c, err = d.connectProxy(ctx, via, address)
		} else {
			c, err = d.openNamed(ctx, network, address, guard)
			if err == nil {
				err = checkFencedConn(ctx, address, c)
			}
		}
		reason := dialerr.Shortage(err)
		if reason == nil {
			return c, to, err
		}
		exhausted(err)
		d.shortage.Store(&shortage{at: time.Now(), err: reason})
		if !ctxtime.Sleep(ctx, exhaustedPause) {
			return nil, "", errors.Join(ctx.Err(), err)
		}
	}
}

// exhaustedPause is how long a dial waits before it tries again when the machine is out of sockets or memory.
const exhaustedPause = 100 * time.Millisecond

// shortage is a dial that found this machine exhausted.
type shortage struct {
	at  time.Time
	err error
}

// withShortage adds a shortage since start to the error of a request that got no connection. The dial waits for the shortage to
// end, so the request's own error is only a timeout, as if the host were down.
func (d *dialer) withShortage(err error, start time.Time) error {
	last := d.shortage.Load()
	if last == nil || last.at.Before(start) || dialerr.NoSocket(err) {
		return err
	}
	return fmt.Errorf("%w: %w", err, last.err)
}

// open makes one connection attempt with the custom, unguarded or guarded dialer. guard is nil for an exempt address.
func (d *dialer) open(ctx context.Context, network, address string, guard *Guard) (net.Conn, error) {
	switch {
	case d.customDial != nil:
		return d.connectCustom(ctx, network, address, guard)
	case guard == nil:
		return d.system.DialContext(ctx, network, address)
	default:
		return d.connectGuarded(ctx, network, address, guard)
	}
}

// connectGuarded checks all addresses of the host before it tries the first one. It checks each address again just before
// connecting to it.
func (d *dialer) connectGuarded(ctx context.Context, network, address string, guard *Guard) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{DNSDone: func(found httptrace.DNSDoneInfo) {
		for _, ip := range found.Addrs {
			if addr, ok := netip.AddrFromSlice(ip.IP); ok {
				if err := guard.check(host, addr); err != nil {
					cancel(err)
					return
				}
			}
		}
	}})
	system := d.system
	system.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return guard.check(host, to.Addr())
	}
	c, err := system.DialContext(ctx, network, address)
	if blocked, ok := errors.AsType[*BlockedError](context.Cause(ctx)); err != nil && ok {
		return nil, blocked
	}
	return c, err
}

// connectCustom dials with Config.Dial, which resolves names itself. It then checks the connection's remote address, if that
// is an IP address.
func (d *dialer) connectCustom(ctx context.Context, network, address string, guard *Guard) (net.Conn, error) {
	c, err := d.customDial(ctx, network, address)
	if err != nil || guard == nil {
		return c, err
	}
	host, _, _ := net.SplitHostPort(address)
	// An in-memory connection may have no IP address to check.
	if remote, perr := netip.ParseAddrPort(c.RemoteAddr().String()); perr == nil {
		err = guard.check(host, remote.Addr())
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// track wraps nc and adds it to the set of connections that close closes.
func (d *dialer) track(nc net.Conn, address, host string) (*conn, error) {
	c := &conn{Conn: nc, dialer: d, address: address, created: time.Now()}
	c.batcher.changed.L = &c.batcher.mu
	ends := connEnds{fmt.Sprint(nc.LocalAddr()), fmt.Sprint(nc.RemoteAddr())} // those of Config.Dial may be nil
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errors.Join(net.ErrClosed, nc.Close())
	}
	d.conns[c], d.byEnds[ends] = ends, c
	d.follow(c, host)
	d.metrics.connections.Inc()
	return c, nil
}

func (d *dialer) untrack(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ends, ok := d.conns[c]; ok {
		if d.byEnds[ends] == c { // a new connection may have the same addresses by now
			delete(d.byEnds, ends)
		}
		delete(d.conns, c)
		if c.name != nil {
			delete(c.name.conns, c)
		}
		d.metrics.connections.Dec()
	}
}

// close closes every connection, aborts dials in progress and makes later dials fail.
func (d *dialer) close() {
	d.cancel()
	if d.stopWatch != nil {
		d.stopWatch()
	}
	d.mu.Lock()
	d.closed = true
	for _, n := range d.names {
		n.timer.Stop()
	}
	d.mu.Unlock()
	d.closeMatching(func(*conn) bool { return true })
}

// closeMatching closes the connections for which match returns true. Their users see an error on the next read or write.
func (d *dialer) closeMatching(match func(*conn) bool) {
	d.mu.Lock()
	var toClose []*conn
	for c := range d.conns {
		if match(c) {
			toClose = append(toClose, c)
		}
	}
	d.mu.Unlock()
	for _, c := range toClose {
		_ = c.Close()
	}
}
