package egress

import (
	"context"
	"net"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/network/unsent"
)

// connectWatched is connect under Config.WatchDial.
func (d *dialer) connectWatched(ctx context.Context, network, address string, via proxyHop) (net.Conn, string, error) {
	if d.watch == nil || via.forward { // the address is then the proxy's
		return d.connect(ctx, network, address, via, func(error) {})
	}
	watched, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	done := d.watch(watched, address, abort)
	var once sync.Once
	end := func(err error) { once.Do(func() { done(err) }) }
	c, peer, err := d.connect(watched, network, address, via, end) // a wait for a socket must not look like a silent host
	end(err)
	if err != nil && watched.Err() != nil && ctx.Err() == nil {
		err = context.Cause(watched)
	}
	return c, peer, err
}

// Stalled returns the addresses of the connections that have been waiting for a TCP acknowledgement since the previous call, once
// for each such wait. A server that is merely slow still acknowledges. Stalled needs Linux, and must not be called concurrently.
func (c *Client) Stalled() (addresses []string) {
	var written []*conn
	c.dialer.mu.Lock()
	for open := range c.dialer.conns {
		if open.sent.Load() != open.acked {
			written = append(written, open)
		}
	}
	c.dialer.mu.Unlock()
	for _, open := range written {
		sent := open.sent.Load()
		pending, silent := unsent.Unacknowledged(open.Conn)
		if open.stalls++; !pending {
			open.acked, open.stalls = sent, 0
		} else if !silent {
			open.stalls = 1
		}
		if open.stalls == 2 {
			addresses = append(addresses, open.address)
		}
	}
	return addresses
}
