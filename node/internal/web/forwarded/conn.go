package forwarded

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// Conn holds what the requests of one connection to a route's port have in common, so that they need not compute it. It is safe
// for concurrent use.
type Conn struct {
	// Dialed reports whether the node itself has opened a connection, given the addresses of its ends.
	Dialed func(from, to string) bool

	checkOwn sync.Once
	own      bool
	latest   atomic.Pointer[sender]
	private  egress.PrivateConn
}

// sender describes a connection's requests for one Host. It is immutable.
type sender struct {
	addr       netip.Addr // of the socket
	host, user string
	mark       [1]string
}

type connKey struct{}

// Attach returns the context of the connection.
func (c *Conn) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ConnOf returns the connection of a request to one of this node's own route ports, and otherwise nil.
func ConnOf(ctx context.Context) *Conn {
	c, _ := ctx.Value(connKey{}).(*Conn)
	return c
}

// AtPort reports whether ctx is that of a request to one of this node's own route ports.
func AtPort(ctx context.Context) bool { return ConnOf(ctx) != nil }

// Mark sets Header in a request.
func (c *Conn) Mark(r *http.Request) {
	r.Header[Header] = c.senderOf(r).mark[:]
	if httpguts.HeaderValuesContainsToken(r.Header["Connection"], Header) { // that would remove the mark
		delete(r.Header, "Connection")
	}
}

// IsOwn reports whether the node itself has sent a request, such as a job or a webhook.
func (c *Conn) IsOwn(r *http.Request) bool {
	c.checkOwn.Do(func() {
		local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		c.own = ok && c.Dialed(r.RemoteAddr, local.String())
	})
	return c.own
}

func (c *Conn) senderOf(r *http.Request) *sender {
	if s := c.latest.Load(); s != nil && s.host == r.Host {
		return s
	}
	s := &sender{addr: ParseAddr(r.RemoteAddr), host: r.Host}
	ip := unknownIP
	if s.addr.IsValid() {
		ip = s.addr.String()
	}
	s.user = userAt(s.addr)
	s.mark[0] = ip + " " + schemeOf(r) + " " + r.Host
	c.latest.Store(s)
	return s
}

func schemeOf(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	return "http"
}
