package sessions

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// OtherRegions implements Regions.
type OtherRegions struct {
	exchange.Regions
	Failover interface{ DrainedTo() string }
	Moves    *failover.Records
	Signer   cluster.Seal
	TTL      time.Duration // of transcripts
}

// PeerIDs implements Regions.
func (g OtherRegions) PeerIDs() []string {
	return slices.DeleteFunc(g.Regions.PeerIDs(), g.Moves.Retired)
}

// DrainedTo implements Regions.
func (g OtherRegions) DrainedTo() string { return g.Failover.DrainedTo() }

// Moved implements Regions.
func (g OtherRegions) Moved() bool { return g.Moves.MovedWithin(g.TTL) }

// SocketPeer implements Regions.
func (g OtherRegions) SocketPeer(region string) *websocket.Peer {
	nodes := g.Router.Responding()[region]
	if len(nodes) == 0 {
		return nil
	}
	return &websocket.Peer{Address: nodes[0].URL, Sign: func(r *http.Request) { g.Signer.Sign(r, "", nil) }}
}
