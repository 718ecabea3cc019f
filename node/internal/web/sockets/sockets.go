// Package sockets applies a node's limits to its WebSocket sessions: the egress guard, memory, disk space and the time of a shutdown.
package sockets

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// defaultCloseTimeout is how long sockets have for their closing handshakes in a shutdown of the default length.
const defaultCloseTimeout = 3 * time.Second

// ShutdownTimes divides the time left of a shutdown. A session that is cut loses the events that a slow or distant store has
// not yet recorded, so a long shutdown gives a tenth of its time to closing.
func ShutdownTimes(wantGrace, left time.Duration) (grace, closeTimeout time.Duration) {
	least := min(defaultCloseTimeout, left/2)
	grace = min(wantGrace, left-least)
	return grace, min(max(least, left/10), left-grace)
}

// GuardedDial dials through the egress guard. A session does not retry an address that the guard blocks.
func GuardedDial(client *egress.Client) websocket.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := client.Dial(ctx, network, address)
		if _, blocked := errors.AsType[*egress.BlockedError](err); blocked {
			return nil, fmt.Errorf("%w: %w", websocket.ErrBlocked, err)
		}
		return conn, err
	}
}
