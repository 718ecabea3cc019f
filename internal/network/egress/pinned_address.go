package egress

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
)

// pin makes the connections to a host go to one of its addresses. See Request.Address.
type pin struct {
	host    string // in lower case
	address netip.Addr
	// fence keeps a request from the connections that were not checked against it. It may be set without a host.
	fence *fence.Fence
	// publicOnly does the same for the guard of user tokens, which applies to every host:port but exempt.
	publicOnly bool
	exempt     string
	// server may be set without a host too.
	server *Server
}

// pinKey is the context key under which a request passes its pin to the dialer.
type pinKey struct{}

// pinnedClients holds a Client for each pin, because connection pools are keyed by the host's name.
type pinnedClients struct {
	newPools func(*Client, *Server) // gives a client connection pools of its own

	mu      sync.Mutex // guards clients
	clients map[pin]*pinnedClient
}

type pinnedClient struct {
	pool       *connPool
	transports *transportSelector
	usedAt     time.Time
}

// pinnedTo returns a client with the connections of p, and the context for its request.
func (c *Client) pinnedTo(ctx context.Context, p pin) (context.Context, *Client) {
	now, same := time.Now(), *c
	c.pinned.mu.Lock()
	defer c.pinned.mu.Unlock()
	own := c.pinned.clients[p]
	if own == nil {
		// The pools of a forgotten client close their connections at the idle timeout.
		maps.DeleteFunc(c.pinned.clients, func(_ pin, old *pinnedClient) bool { return now.Sub(old.usedAt) > idleConnTimeout })
		c.pinned.newPools(&same, p.server)
		own = &pinnedClient{pool: same.pool, transports: same.transports}
		c.pinned.clients[p] = own
	}
	own.usedAt = now
	if p.server != nil {
		same.follow = redirectPolicy{}
	}
	same.pool, same.transports = own.pool, own.transports
	return context.WithValue(ctx, pinKey{}, p), &same
}

func (p *pinnedClients) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.clients {
		c.pool.close()
		c.transports.closeIdle()
	}
}

// pinOf returns the pin for the rules of a user token in ctx, which is zero without any.
func (d *dialer) pinOf(ctx context.Context) pin {
	p := pin{fence: fence.FromContext(ctx)}
	if d.userGuard != nil {
		p.exempt, p.publicOnly = fence.IsPublicOnly(ctx)
	}
	return p
}

// resolve is Guard.resolve for the pin in ctx. It returns the pinned address if there is one for host, and checks it like
// any other address of the name. guard must check what the name resolves to, and is nil for an exempt name.
func (d *dialer) resolve(ctx context.Context, host, port string) (dial string, guard *Guard, err error) {
	p, _ := ctx.Value(pinKey{}).(pin)
	guard = d.guard
	if p.publicOnly && !strings.EqualFold(net.JoinHostPort(host, port), p.exempt) {
		guard = d.userGuard
	}
	dial, exempt, err := guard.resolve(host)
	if exempt {
		guard = nil
	}
	if err != nil || !p.address.IsValid() || !strings.EqualFold(host, p.host) {
		return dial, guard, err
	}
	if guard != nil {
		err = guard.check(host, p.address)
	}
	return p.address.String(), guard, err
}
