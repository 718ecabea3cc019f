package link

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// lookupInterval is the time between two lookups of a name. The resolver does not report a record's TTL.
	lookupInterval = 5 * time.Second
	// retireAfter is how many lookups in a row must lack a connection's address. Some names return another part of a large set each time.
	retireAfter = 3
)

// names follows DNS. A connection would otherwise stay at an address for as long as its server runs.
type names struct {
	lookup   func(ctx context.Context, network, host string) ([]net.IP, error) // nil in a simulation
	interval time.Duration
	conns    sync.Map // the set of each open *conn to a host name
	start    sync.Once
}

// follow starts to watch a connection, unless its host is an IP address.
func (l *Link) follow(c *conn) {
	if _, err := netip.ParseAddr(c.host); err == nil || l.names.lookup == nil {
		return
	}
	l.names.conns.Store(c, nil)
	l.names.start.Do(func() { l.begin(l.followNames, func() {}) })
}

func (l *Link) followNames() {
	for ctxtime.Sleep(l.lifetime, l.names.interval) {
		if conns, moved := l.names.refresh(l.lifetime); moved {
			l.replaceClient(conns)
		}
	}
}

// refresh returns the connections, and reports whether the address of one has left its name. A failed lookup changes nothing.
func (n *names) refresh(ctx context.Context) (conns []*conn, moved bool) {
	ctx, cancel := context.WithTimeout(ctx, lookupInterval)
	defer cancel()
	found := make(map[string][]net.IP)
	for key := range n.conns.Range {
		c, _ := key.(*conn)
		if _, ok := found[c.host]; !ok {
			found[c.host], _ = n.lookup(ctx, "ip", c.host)
		}
		if remote, ok := c.RemoteAddr().(*net.TCPAddr); ok && slices.ContainsFunc(found[c.host], remote.IP.Equal) {
			c.misses = 0
		} else if len(found[c.host]) > 0 {
			c.misses++
		}
		conns, moved = append(conns, c), moved || c.misses >= retireAfter
	}
	return conns, moved
}

// replaceClient connects again, and closes the old connections once their calls have ended. It keeps them if it cannot connect.
func (l *Link) replaceClient(conns []*conn) {
	next, err := newClient(l.options)
	if err != nil {
		return
	}
	l.connectMu.Lock()
	old := l.client
	l.client = next
	l.connectMu.Unlock()
	ctxtime.Sleep(l.lifetime, l.limit)
	if old != nil {
		old.Close()
	}
	for _, c := range conns { // the client leaves those with subscriptions open
		_ = c.Close()
	}
}
