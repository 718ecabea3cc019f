package sessions

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// Peers are the other members, or the other regions.
type Peers interface {
	exchange.Peers
	// SocketPeer returns the way to bridge a socket to one of them, or nil if it is gone.
	SocketPeer(id string) *websocket.Peer
}

// Members is the node's cluster.
type Members interface {
	Peers
	Members() []cluster.Member
	// Settled returns an error until the node has a usable member list.
	Settled() error
	// Departures returns when the former members have left.
	Departures() map[string]time.Time
	// Refuses reports whether the port of a present or former member refuses connections.
	Refuses(ctx context.Context, id string) bool
}

// Regions are the other regions that can have transcripts.
type Regions interface {
	Peers
	// DrainedTo returns the region that takes the work of this drained one, or "".
	DrainedTo() string
	// Moved reports whether unexpired transcripts may have moved between regions.
	Moved() bool
}

// Alone is the Members or the Regions of a node that has none.
type Alone struct{ exchange.None }

// SocketPeer implements Peers.
func (Alone) SocketPeer(string) *websocket.Peer { return nil }

// Members implements Members.
func (Alone) Members() []cluster.Member { return nil }

// Settled implements Members.
func (Alone) Settled() error { return nil }

// Departures implements Members.
func (Alone) Departures() map[string]time.Time { return nil }

// Refuses implements Members.
func (Alone) Refuses(context.Context, string) bool { return false }

// DrainedTo implements Regions.
func (Alone) DrainedTo() string { return "" }

// Moved implements Regions.
func (Alone) Moved() bool { return false }
