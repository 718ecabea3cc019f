package pauses

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// fetchTimeout leaves a command of another region enough time for a hung member.
const fetchTimeout = 250 * time.Millisecond

// link sends requests to members and regions. The receiver has this node's records before it responds.
type link interface {
	member(ctx context.Context, id string) (report, error)
	region(ctx context.Context, name string, request regionMessage) (regionMessage, error)
	// broadcast sends to a member, or with ToRegion to a region.
	broadcast(ctx context.Context, id string, request broadcast) (broadcast, error)
}

// tableLink exchanges the table before each request.
type tableLink struct{ s *Service }

func (l tableLink) member(ctx context.Context, id string) (report, error) {
	return sendAfterTable(ctx, l.s, peer{fanout.Region, id}, reportPath, report{})
}

func (l tableLink) region(ctx context.Context, name string, request regionMessage) (regionMessage, error) {
	return sendAfterTable(ctx, l.s, peer{fanout.Fleet, name}, regionPath, request)
}

func (l tableLink) broadcast(ctx context.Context, id string, request broadcast) (broadcast, error) {
	return sendAfterTable(ctx, l.s, request.receiver(id), broadcastPath, request)
}

// peer is a member if its scope is Region, and another region if that is Fleet.
type peer struct {
	scope fanout.Scope
	id    string
}

func (b broadcast) receiver(id string) peer {
	if b.ToRegion {
		return peer{fanout.Fleet, id}
	}
	return peer{fanout.Region, id}
}

func (s *Service) via(p peer) exchange.Peers {
	if p.scope == fanout.Fleet {
		return s.cfg.Regions
	}
	return s.cfg.Peers
}

func sendAfterTable[M any](ctx context.Context, s *Service, to peer, path string, request M) (response M, _ error) {
	if err := s.cfg.Table.Exchange(ctx, s.via(to), to.id, to.scope); err != nil {
		return response, err
	}
	return exchange.Send(ctx, s.via(to), to.id, path, request)
}

// fetchFromMembers gets the records of another region's command, which a load balancer may have given to another
// member.
func (s *Service) fetchFromMembers(ctx context.Context) {
	if s.cfg.Peers == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	exchange.AskAll(s.cfg.Peers, func(id string) (struct{}, error) {
		return struct{}{}, s.cfg.Table.Exchange(ctx, s.cfg.Peers, id, fanout.Region)
	})
}

// Routes returns the routes for other nodes.
func (s *Service) Routes() (routes []mux.Route) {
	if s.cfg.Peers != nil {
		routes = append(routes, peerRoute(reportPath, s.serveReport))
	}
	if s.cfg.Regions != nil {
		routes = append(routes, peerRoute(regionPath, s.serveRegion))
	}
	if !s.Alone() {
		routes = append(routes, peerRoute(broadcastPath, s.serveBroadcast))
	}
	return routes
}

func peerRoute[M any](path string, serve func(context.Context, M) (M, error)) mux.Route {
	handler := func(w http.ResponseWriter, r *http.Request) {
		exchange.Serve(w, r, func(request M) (M, error) { return serve(r.Context(), request) })
	}
	return mux.Route{Pattern: "POST " + path, Access: mux.Peer, Handler: http.HandlerFunc(handler)}
}
