package sessions

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// enrollInterval is how often a node records in its Valkey that its region uses it.
const enrollInterval = time.Minute

// regionIDs returns the other regions that have a store of their own. One that runs without renewing its enrollment has
// moved to another Valkey.
func (s *Service) regionIDs() []string {
	ids, enrolled := s.Regions.PeerIDs(), s.enrolled.Load()
	if enrolled == nil {
		return ids
	}
	onDisks := s.diskRegions()
	return slices.DeleteFunc(ids, func(region string) bool {
		recently, ever := (*enrolled)[region]
		shares := recently || (ever && s.Regions.SocketPeer(region) == nil)
		return shares && !slices.Contains(onDisks, region)
	})
}

// enroll updates what regionIDs returns, and reports whether Valkey has responded.
func (s *Service) enroll(ctx context.Context) bool {
	if _, alone := s.Regions.(Alone); alone {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	times, err := s.Enroll(ctx, s.Region)
	if err != nil {
		return false
	}
	enrolled := make(map[string]bool)
	for region, at := range times {
		enrolled[region] = time.Since(at) < 3*enrollInterval
	}
	s.enrolled.Store(&enrolled)
	return true
}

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
