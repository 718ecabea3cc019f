package node

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/trafficwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/traffic"
)

// addTrafficReport registers GET /traffic, which asks the other members for their part.
func (n *Node) addTrafficReport(p *parts) error {
	reporter := &traffic.Reporter{Local: func() []trafficwire.Route { return n.via.Load().Traffic() }, Peers: p.otherMembers()}
	routes := []mux.Route{{Pattern: "GET /traffic", Access: mux.Admin, Handler: reporter}}
	if p.cluster != nil {
		routes = append(routes, mux.Route{Pattern: "POST " + traffic.PeerPath, Access: mux.Peer, Handler: http.HandlerFunc(reporter.ServePeer)})
	}
	p.register(feature{name: "traffic report", routes: routes})
	return nil
}
