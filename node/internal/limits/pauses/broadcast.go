package pauses

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// BroadcastPath is where a node serves the changes that have no record, and so reach only the nodes that run at the time.
const BroadcastPath = "/internal/targets/override"

// broadcast is the request and the response at BroadcastPath.
type broadcast struct {
	Host     string          `cbor:"1,keyasint,omitempty"`
	Limits   *store.Override `cbor:"2,keyasint,omitempty"`
	ToRegion bool            `cbor:"3,keyasint,omitempty"` // the receiver passes it on to its members
	Missing  []string        `cbor:"4,keyasint,omitempty"` // those of them that have not confirmed it
}

// Broadcast overrides a host's limits at the other members, and with fleet at the nodes of other regions. With nil limits, it ends the
// waits that the host has asked for. It returns the nodes and regions that have not confirmed the change.
func (s *Service) Broadcast(ctx context.Context, host string, limits *store.Override, fleet bool) (missing []string) {
	ctx = context.WithoutCancel(ctx)
	if s.cfg.Peers != nil {
		ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
		defer cancel()
		_, missing = exchange.AskAll(s.cfg.Peers, func(id string) (broadcast, error) {
			return exchange.Send(ctx, s.cfg.Peers, id, BroadcastPath, broadcast{Host: host, Limits: limits})
		})
	}
	if fleet && s.cfg.Regions != nil {
		ctx, cancel := context.WithTimeout(ctx, regionTimeout)
		defer cancel()
		responses, silent := exchange.AskAll(s.cfg.Regions, func(region string) (broadcast, error) {
			return exchange.Send(ctx, s.cfg.Regions, region, BroadcastPath, broadcast{Host: host, Limits: limits, ToRegion: true})
		})
		for _, r := range responses {
			missing = append(missing, r.Missing...)
		}
		for _, region := range append(silent, s.cfg.LostRegions()...) {
			missing = append(missing, "region "+region)
		}
	}
	return s.unconfirmed(missing)
}

// ServeBroadcast serves BroadcastPath.
func (s *Service) ServeBroadcast(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request broadcast) (response broadcast, _ error) {
		if request.ToRegion {
			response.Missing = s.Broadcast(r.Context(), request.Host, request.Limits, false)
		}
		if request.Limits == nil {
			return response, s.cfg.Hosts.EndWaits(context.WithoutCancel(r.Context()), request.Host)
		}
		return response, s.cfg.Hosts.Limit(r.Context(), request.Host, *request.Limits)
	})
}

// OthersSend reports whether the node has a peer or another region at present. s may be nil.
func (s *Service) OthersSend() bool {
	return s != nil && (s.cfg.Peers != nil && len(s.cfg.Peers.PeerIDs()) > 0 || s.cfg.Regions != nil && len(s.cfg.Regions.PeerIDs()) > 0)
}
