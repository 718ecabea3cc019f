package node

import (
	"math"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/queue"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addReach registers the checks of the targets to which this node cannot connect.
func (n *Node) addReach(p *parts) {
	p.reach.Config = reach.Config{
		Egress: p.egress, Peers: p.cluster, Members: p.pools.MemberURLs, Paused: p.policy.Paused, Logger: n.deps.Logger,
		Available: func() bool { return p.handoff.Taker().Room(0) == nil && !p.full() },
	}
	p.mover.Queues = func() []queue.View { return append(p.jobs.Views(), p.webhooks.Views()...) }
	p.register(feature{
		name: "reach", routes: []mux.Route{{Pattern: "POST " + reach.Path, Access: mux.Peer, Handler: p.reach}}, run: p.reach.Run,
	})
}

// redirectStreams makes the event streams of jobs that have left a serving node follow them.
func (p *parts) redirectStreams(work []store.Handed) {
	for _, h := range work {
		p.hub.Publish(h.Job.ID, events.Event{Name: events.NameClosing, Seq: math.MaxInt})
	}
}
