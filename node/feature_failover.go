package node

import (
	"cmp"
	"context"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// movesBetweenRegions reports whether jobs can move to and from other regions. Like a handoff, that needs a peer secret.
func (c *Config) movesBetweenRegions() bool {
	return c.Regions.enabled() && len(c.Cluster.PeerSecret) > 0
}

func (c RegionsConfig) failsOver() bool {
	return c.enabled() && c.Failover != "" && c.Failover != "off"
}

// addFailover registers the moves of jobs between regions.
func (n *Node) addFailover(p *parts) (err error) {
	if !n.cfg.movesBetweenRegions() {
		return nil
	}
	p.failover, err = failover.New(failover.Config{
		Region: n.cfg.Regions.Self, NodeID: n.cfg.memberID(), Mode: n.cfg.Regions.Failover, Takeover: seconds(n.cfg.Replication.TakeoverSeconds),
		QueuedTTL: n.cfg.QueuedTTL(), CompletedTTL: n.cfg.CompletedTTL(), SharedKeys: n.cfg.claimsKeys(),
		Records: p.regionMoves, Router: p.regions, Store: p.store, Copies: p.replicator, Cluster: p.cluster, Keys: p.keys, Order: p.order,
		Census: &p.census, Backlog: p.backlog,
		Taker: p.taker, Holds: p.holds, Scheduler: p.scheduler, Unreachable: &reach.Mover{Monitor: p.regionReach, Queues: p.queueViews},
		HasClient: p.clients.HasWaiter, Paused: p.policy.Paused, HeldJobs: p.heldJobs, LookupIP: n.deps.LookupIP, Logger: n.deps.Logger,
		Ready:        func() error { return cmp.Or(p.failover.CheckDrained(), n.checkDraining(), p.ready()) },
		Lacks:        func(route, pool string) string { return n.lacks(p, route, pool) },
		PausedOnlyIn: func(region, host string) bool { return p.pauses.PausedOnlyIn(region, host) },
		RouteTarget: func(name string) string {
			if route := n.currentRoutes()[name]; route != nil {
				return route.Target()
			}
			return ""
		},
		Allowed: failover.Domains{URL: n.cfg.AllowedURLDomains, Webhook: n.cfg.AllowedWebhookDomains},
		RoutingKey: func(j *job.Job) string {
			return membership.RoutingKey(j, p.ownedTarget(n.currentRoutes()[batches.RouteOf(j)]))
		},
	})
	if err != nil {
		return err
	}
	if p.order != nil {
		p.order.Peers = p.failover.OrderGate(p.order.Peers)
	}
	p.jobRunner.Worker.Duplicates = startChecks{p}
	// The shutdown's own handoff must find the queues at rest.
	stopping, stop := context.WithCancel(context.Background())
	p.register(feature{
		name: "failover", routes: p.failover.Routes(), configure: p.configureFailover, diagnose: p.failover.Diagnose, regionDrained: p.failover.Drained,
		run:   func(ctx context.Context) error { return p.failover.Run(ctx, stopping) },
		drain: func(context.Context) func() { stop(); return nil },
		close: stop,
	})
	n.addRegionReach(p)
	return nil
}

func (n *Node) checkDraining() error {
	if n.draining.Load() {
		return fault.New(fault.Draining, "the node is draining")
	}
	return nil
}

// lacks is failover.Config.Lacks.
func (n *Node) lacks(p *parts, route, pool string) string {
	switch {
	case route != "" && n.currentRoutes()[route] == nil:
		return "the route " + route
	case pool != "" && !p.pools.Has(pool):
		return "the pool " + pool
	}
	return ""
}

func (p *parts) configureFailover(c *api.Config) {
	if c.Failover = p.failover; p.replicator == nil {
		return
	}
	c.Orphan = func(ctx context.Context, id job.ID) (job.Snapshot, bool) {
		if s, ok := p.replicator.Orphan(ctx, id); ok {
			return s, true
		}
		return p.failover.Orphan(ctx, id)
	}
}

// mayBeInOtherRegion suspends a job or webhook that another region may have taken over or is about to get, and reports whether it did.
func (p *parts) mayBeInOtherRegion(ctx context.Context, q *queue.Queue, lane job.Lane, id job.ID) bool {
	return p.failover != nil && (p.replicator != nil && p.failover.Hold(ctx, q, lane, id) || p.failover.HoldForDrain(ctx, q, lane, id))
}

// startChecks keeps a job from starting while a peer or another region may run it.
type startChecks struct{ *parts }

func (c startChecks) MayStart(ctx context.Context, s job.Snapshot) bool {
	if c.duplicates != nil && !c.duplicates.MayStart(ctx, s) {
		return false
	}
	return !c.mayBeInOtherRegion(ctx, c.jobs, s.Job.Lane(), s.Job.ID)
}
