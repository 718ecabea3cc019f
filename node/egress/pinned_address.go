package egress

import (
	"context"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fence"
)

// pin makes the connections to a host go to one of its addresses. See Request.Address.
type pin struct {
	host    string // in lower case
	address netip.Addr
	// fence keeps a request from the connections that were not checked against it. It may be set without a host.
	fence *fence.Fence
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

// resolve is Guard.resolve, but returns the pinned address if ctx has one for host. That address is checked like any other address
// of the name.
func (d *dialer) resolve(ctx context.Context, host string) (dial string, exempt bool, err error) {
	dial, exempt, err = d.guard.resolve(host)
	p, pinned := ctx.Value(pinKey{}).(pin)
	if err != nil || !pinned || !strings.EqualFold(host, p.host) {
		return dial, exempt, err
	}
	if !exempt {
		err = d.guard.check(host, p.address)
	}
	return p.address.String(), exempt, err
}
