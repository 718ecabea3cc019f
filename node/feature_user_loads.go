package node

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// addUserLoads makes the limits of users cover the calls that run on other members and in other regions.
func (n *Node) addUserLoads(p *parts) {
	syncer := userlimit.NewSyncer(n.cfg.Cluster.SelfID, p.otherMembers(), p.jobs.UserLoads, n.hasUserLimits)
	p.users.Peers = syncer
	p.register(feature{
		name: "user loads", run: syncer.Run,
		routes: []mux.Route{{Pattern: "POST " + userlimit.PeerPath, Access: mux.Peer, Handler: syncer}},
		stop:   func(deadline time.Time) error { p.shareUserLoads(usageDeadline(deadline)); return nil },
	})
	if p.regions == nil {
		return
	}
	p.register(feature{
		name:   "user loads of regions",
		routes: []mux.Route{{Pattern: "POST " + userlimit.RegionPath, Access: mux.Peer, Handler: http.HandlerFunc(syncer.ServeRegion)}},
		run:    func(ctx context.Context) error { return syncer.FollowRegions(ctx, p.otherRegions(), n.hasUserLimits) },
	})
}

func (n *Node) hasUserLimits() bool {
	for _, route := range n.currentRoutes() {
		if len(route.Users) > 0 {
			return true
		}
	}
	return false
}

// shareUserLoads sends the node's running calls to the other members now.
func (p *parts) shareUserLoads(deadline time.Time) {
	if p.users.Peers != nil {
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		defer cancel()
		p.users.Peers.Flush(ctx)
	}
}
