package egress

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file follows DNS. A connection that is kept alive would otherwise stay at an address for as long as its server does. The dialer
// therefore looks up the names in use again, and retires the connections to addresses that have left. A retired connection finishes
// its requests and gets no more. The next dial resolves the name and passes the guard like any other.
//
// A name is in use from its second request on, because the first has just resolved it. An idle connection causes no lookups. The
// first request after a pause makes up for them before it takes a connection.

const (
	// lookupInterval is the time between two lookups of a name. The resolver does not report a record's TTL.
	lookupInterval = 5 * time.Second
	// retireAfter is how many lookups in a row must lack a connection's address. Some names return another part of a large set each time.
	retireAfter = 3
	// maxLookupWait is how long requests wait for the lookup after a pause. A slower one takes effect when it ends.
	maxLookupWait = 50 * time.Millisecond
)

// name is a host name with recent connections. dialer.mu guards its fields, except the atomic ones.
type name struct {
	used    atomic.Bool // a request has dialed it again or reused a connection since the latest lookup
	resumed atomic.Bool // a request has caused a lookup, which replaces the next one

	host      string
	conns     map[*conn]int // how many lookups in a row have lacked the connection's address
	addresses []netip.Addr  // of the latest successful lookup, or else of the first connection
	failing   bool          // the resolver has failed at the latest lookup
	skipped   int           // lookups left out since the latest; each counts as if it had the result of the next
	dialedAt  time.Time
	timer     *time.Timer
}

// follow starts to watch a connection to the host name that the dialer has resolved for it. The caller holds d.mu.
func (d *dialer) follow(c *conn, host string) {
	_, notIP := netip.ParseAddr(host)
	if d.lookup == nil || notIP == nil || !c.remoteIP().IsValid() {
		return
	}
	n := d.names[host]
	if n == nil {
		n = &name{host: host, conns: make(map[*conn]int), addresses: []netip.Addr{c.remoteIP()}}
		n.timer = time.AfterFunc(lookupInterval, func() { d.refresh(n) })
		d.names[host] = n
	} else {
		n.used.Store(true)
	}
	if len(n.conns) == 0 {
		n.skipped = 0
		d.paused.Delete(nameKey(host))
	}
	c.name, n.conns[c], n.dialedAt = n, 0, c.created
}

// refresh looks a name up if that is due, and otherwise counts its pause.
func (d *dialer) refresh(n *name) {
	start := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if resumed := n.resumed.Swap(false); n.used.Swap(false) && !resumed || n.needsLookup() {
		d.mu.Unlock()
		d.lookUp(n)
		d.mu.Lock()
	} else if n.skipped++; len(n.conns) == 0 {
		d.paused.Delete(nameKey(n.host)) // the next dial resolves it
	} else if n.skipped == retireAfter {
		d.paused.Store(nameKey(n.host), sync.OnceValue(func() context.Context {
			n.resumed.Store(true)
			wait, done := context.WithTimeout(d.ctx, maxLookupWait)
			go func() { d.lookUp(n); done() }()
			return wait
		}))
	}
	if unused := len(n.conns) == 0 && start.Sub(n.dialedAt) >= idleConnTimeout; unused || d.closed {
		delete(d.names, n.host)
	} else {
		n.timer.Reset(lookupInterval - time.Since(start))
	}
}

// lookUp resolves a name, and retires connections. A failed lookup retires none.
func (d *dialer) lookUp(n *name) {
	d.lookups <- struct{}{}
	ctx, cancel := context.WithTimeout(d.ctx, d.timeout)
	found, err := d.lookup(ctx, n.host)
	cancel()
	<-d.lookups
	var gone []*conn
	d.mu.Lock()
	if n.failing = resolverFailed(err); err == nil && len(found) > 0 {
		gone = n.update(found)
	}
	n.skipped = 0
	d.mu.Unlock()
	for _, c := range gone {
		c.retire()
	}
	d.paused.Delete(nameKey(n.host))
}

// resume looks up the name that a request will connect to, if it has paused for long enough to have moved. Concurrent requests share the wait.
func (d *dialer) resume(to *url.URL, via proxyHop) {
	if lookUp, ok := d.paused.Load(nameKey(cmp.Or(via.proxy, to).Hostname())); ok {
		<-lookUp.(func() context.Context)().Done()
	}
}

func nameKey(host string) string { return strings.TrimSuffix(strings.ToLower(host), ".") }

// needsLookup reports whether a name must be looked up even without a request: the latest lookup has failed or has lacked a connection's
// address, or the client cannot see a connection's requests.
func (n *name) needsLookup() bool {
	for c, misses := range n.conns {
		if misses > 0 || c.external.Load() {
			return true
		}
	}
	return n.failing
}

// update records the result of a lookup, and returns the connections whose addresses have left.
func (n *name) update(found []netip.Addr) (gone []*conn) {
	n.addresses = found
	for c := range n.conns {
		remote := c.remoteIP()
		listed := slices.ContainsFunc(found, func(ip netip.Addr) bool { return ip.WithZone("").Unmap() == remote })
		if n.conns[c] += 1 + n.skipped; listed && !c.retired.Load() {
			n.conns[c] = 0
		}
		if n.conns[c] >= retireAfter {
			gone = append(gone, c)
		}
	}
	return gone
}

// resolverFailed reports whether a lookup has failed for another reason than that its name does not exist.
func resolverFailed(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && !dns.IsNotFound
}

// openNamed is open for a host:port. While the resolver fails, it connects to the last known addresses of the host.
func (d *dialer) openNamed(ctx context.Context, network, address string, guard *Guard) (c net.Conn, err error) {
	host, port, _ := net.SplitHostPort(address)
	known, failing := d.lastAddresses(host)
	if !failing {
		if c, err = d.open(ctx, network, address, guard); !resolverFailed(err) {
			return c, err
		}
	}
	for _, ip := range known {
		if guard == nil {
			break
		}
		if err := guard.check(host, ip); err != nil {
			return nil, err
		}
	}
	for _, ip := range known {
		if ctx.Err() != nil && err != nil {
			break
		}
		if c, err = d.open(ctx, network, net.JoinHostPort(ip.Unmap().String(), port), guard); err == nil {
			break
		}
	}
	return c, err
}

func (d *dialer) lastAddresses(host string) (known []netip.Addr, failing bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := d.names[host]; n != nil {
		return n.addresses, n.failing
	}
	return nil, false
}

// remoteIP returns the peer's address, which is invalid for a Unix socket or a pipe.
func (c *conn) remoteIP() netip.Addr {
	tcp, _ := c.RemoteAddr().(*net.TCPAddr)
	return tcp.AddrPort().Addr().WithZone("").Unmap()
}

// OnRetire has f called after each lookup for as long as a connection from Client.Dial is open and retired. f must keep
// further requests from it. OnRetire keeps the connection's name in use, and ignores any other connection.
func OnRetire(dialed net.Conn, f func()) {
	if c, ok := dialed.(*conn); ok {
		c.onRetire.Store(&f)
		c.external.Store(true)
	}
}

func (c *conn) retire() {
	c.retired.Store(true)
	if f := c.onRetire.Load(); f != nil {
		(*f)()
	}
}
