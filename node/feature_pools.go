package node

import (
	"context"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/pool"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/queue"
)

// addPools registers the pools of backends. The registry is built before the job queue and the cluster, and its callbacks use
// both only once the node runs.
func (n *Node) addPools(p *parts) error {
	p.pools = pool.NewRegistry(pool.Config{
		CheckHost: p.egress.CheckHost, Share: p.policy.PoolShare, HintTTL: n.cfg.Pacing.HintTTL(),
		Changed: func(target string) { p.jobs.Refresh(target) }, Queues: func() []queue.View { return p.jobs.Views() },
		Send:     dispatch.New(dispatch.Config{Client: p.egress.WithoutRedirects(), MaxResponseBytes: pool.MaxCheckBytes}).Do,
		LookupIP: n.deps.LookupIP, Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	p.policy.SetPools(p.pools)
	n.reloads.pools = p.pools
	p.register(feature{
		name: "pools",
		configure: func(c *api.Config) {
			c.Pools, c.Rules.Pools = p.pools, true
			if p.cluster != nil {
				c.Broadcast = p.cluster.Broadcast
			}
		},
		health: func(h *api.Health) { h.Pools = new(p.pools.Health()) },
		run:    p.pools.Run,
	})
	p.register(feature{name: "backend lookups", run: func(ctx context.Context) error { p.pools.Discover(ctx, n.deps.LookupIP); return nil }})
	if n.cfg.ConfigPath != "" {
		p.register(feature{name: "pending reload", run: n.applyPendingFiles})
	}
	if n.cfg.Cluster.Enabled {
		p.register(feature{name: "pool sync", run: func(ctx context.Context) error { p.pools.CopyFromPeer(ctx, p.cluster.Fetch); return nil }})
	}
	return n.deps.Registry.Register(p.pools.BackendMetrics())
}

// addBackendsNeeded registers the gauge for autoscalers. It reads the job queue, so it must be added after that.
func (n *Node) addBackendsNeeded(p *parts) error {
	needed := pool.NewNeedGauge(p.pools, p.policy, p.demandOf)
	p.register(feature{name: "backends needed", run: needed.Run})
	return n.deps.Registry.Register(needed)
}

// addBackendPauses registers the pauses of backends, routes and hosts. It must be added after the cluster.
func (n *Node) addBackendPauses(ctx context.Context, p *parts) error {
	cfg := pauses.Config{Pools: p.pools, Hosts: p.targets, Store: p.store, Logger: n.deps.Logger}
	cfg.Released = func() { p.jobs.Reconfigure(nil) }
	if p.cluster != nil {
		cfg.Peers, cfg.MaySend = p.cluster, p.cluster.MaySend
	}
	if p.regions != nil {
		cfg.Regions, cfg.RouteHosts, cfg.Region = exchange.Regions{Router: p.regions}, n.routeHosts, n.cfg.Regions.Self
		cfg.LostRegions = func() []string {
			return slices.DeleteFunc(p.census.RegionsWithWork(), func(region string) bool { return !n.isAsleep(p, region) })
		}
		cfg.Receivers = func() (regions []string) {
			if p.failover != nil {
				regions, _ = p.failover.Receivers(n.cfg.QueuedTTL())
			}
			return regions
		}
		cfg.MayTakeOver = func(region string) bool {
			return p.failover != nil && p.replicator != nil && p.regionMoves.Successor(region) == ""
		}
	}
	service, err := pauses.Load(ctx, cfg)
	if err != nil {
		return err
	}
	f := feature{name: "backend pauses", configure: func(c *api.Config) { c.Pauses = service }, run: service.Run}
	if p.cluster != nil {
		f.routes = []mux.Route{{Pattern: "POST " + pauses.Path, Access: mux.Peer, Handler: service}}
	}
	if p.regions != nil {
		f.routes = append(f.routes, mux.Route{Pattern: "POST " + pauses.RegionPath, Access: mux.Peer, Handler: http.HandlerFunc(service.ServeRegion)})
	}
	if !service.Alone() {
		f.routes = append(f.routes, mux.Route{Pattern: "POST " + pauses.BroadcastPath, Access: mux.Peer, Handler: http.HandlerFunc(service.ServeBroadcast)})
	}
	p.pauses = service
	p.register(f)
	return nil
}

// holdsJobs reports whether the job queue must send nothing to a host.
func (p *parts) holdsJobs(host string) bool { return p.policy.Held(host) || p.pauses.Holds(host) }

// routeHosts returns the hosts of the routes that have no pool.
func (n *Node) routeHosts() (hosts []string) {
	for _, route := range n.currentRoutes() {
		if route.Pool == "" {
			hosts = append(hosts, job.Lane{Target: route.Target()}.Host())
		}
	}
	return hosts
}
