package node

import (
	"context"
	"math"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/queue"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addReach registers the checks of the targets to which this node cannot connect.
func (n *Node) addReach(p *parts) {
	p.reach.Config = reach.Config{
		Egress: p.egress, Peers: p.cluster, Members: p.pools.MemberURLs, Paused: p.policy.Paused, Logger: n.deps.Logger,
		Stalled:   p.egress.Stalled,
		Available: func() bool { return p.handoff.Taker().Room(0) == nil && !p.full() },
	}
	p.mover.Queues = p.queueViews
	p.register(feature{
		name: "reach", routes: []mux.Route{{Pattern: "POST " + reach.Path, Access: mux.Peer, Handler: p.reach}}, run: p.reach.Run,
	})
}

// addRegionReach is addReach with the other regions as peers. A member of a cluster serves their checks as it does its peers'.
func (n *Node) addRegionReach(p *parts) {
	p.regionReach.Config = reach.Config{
		Egress: p.egress, Peers: p.otherRegions(), Members: p.pools.MemberURLs, Paused: p.policy.Paused, Logger: n.deps.Logger,
		Asks: p.failover.ChecksAddress, Available: func() bool { return p.failover.Ready() == nil && !p.full() },
	}
	f := feature{name: "reach of regions", run: p.regionReach.Run}
	if p.reach == nil {
		f.routes = []mux.Route{{Pattern: "POST " + reach.Path, Access: mux.Peer, Handler: failover.OnlyPeers(p.regionReach.ServeHTTP)}}
	}
	p.register(f)
}

// watchDialForRegions is egress.Config.WatchDial for a node whose jobs may leave the region.
func (p *parts) watchDialForRegions(ctx context.Context, address string, abort func(error)) (done func(error)) {
	if p.reach == nil {
		return p.regionReach.WatchDial(ctx, address, abort)
	}
	inCluster, inFleet := p.reach.WatchDial(ctx, address, abort), p.regionReach.WatchDial(ctx, address, abort)
	return func(err error) {
		inCluster(err)
		inFleet(err)
	}
}

// Spares reports whether work gets another attempt, because it will move to a member or a region that can connect.
func (p *parts) Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool {
	return p.mover != nil && p.mover.Spares(ctx, line, e, class) || p.failover != nil && p.failover.Spares(ctx, line, e, class)
}

func (p *parts) queueViews() []queue.View { return append(p.jobs.Views(), p.webhooks.Views()...) }

// redirectStreams makes the event streams of jobs that have left a serving node follow them.
func (p *parts) redirectStreams(work []store.Handed) {
	for _, h := range work {
		p.hub.Publish(h.Job.ID, events.Event{Name: events.NameClosing, Seq: math.MaxInt})
	}
}
