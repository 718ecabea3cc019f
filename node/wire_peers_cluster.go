package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/duplicates"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/rebalance"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// clusterParts is zero without a cluster.
type clusterParts struct {
	cluster    *membership.Cluster
	membership sync.WaitGroup // done once the node has left its cluster
	keys       *keylookup.Service
	duplicates *duplicates.Service
	handoff    *membership.Handoff      // nil without a peer secret
	mover      *reach.Mover             // likewise
	returns    *rebalance.FinishedMover // likewise, and with a store that has no index
}

// members returns the members of the node's cluster, or nil without a cluster.
func (p *clusterParts) members() []cluster.Member {
	if p.cluster == nil {
		return nil
	}
	return p.cluster.Members()
}

// otherMembers returns the other members as the peers of an exchange.
func (p *clusterParts) otherMembers() exchange.Peers {
	if p.cluster == nil {
		return exchange.None{}
	}
	return p.cluster
}

func (p *clusterParts) addresses() (all []string) {
	for _, m := range p.members() {
		all = append(all, m.Address)
	}
	return all
}

// addCluster registers the node's cluster membership, if it is enabled.
func (w *peerWiring) addCluster(ctx context.Context) error {
	c := w.cfg.Cluster
	if !c.Enabled {
		return nil
	}
	owners, lastNodes := w.newRouteOwners(), w.addClusterSize(ctx)
	provider, err := w.newMemberProvider(&membership.ActiveTenants{Jobs: w.jobs.queue, Webhooks: w.jobs.webhooks, Store: w.storage.store}, lastNodes == 1)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	cfg := membership.Config{
		RouteOwners: owners, OwnedTarget: func(route string) string { return w.ownedTarget(w.via.Load().Routes()[route]) },
		PlainBasis: func(route string) congestion.Basis { return w.plainBasis(w.via.Load().Routes()[route]) },
		Answers:    func() *answers.Table { return w.via.Load().Answers() },
		PoolURLs:   w.pool.registry.MemberURLs,
		RouteOf:    batches.RouteOf, Draining: w.draining.Load, Full: w.storage.full, MemoryLimit: w.memoryLimit(), LastNodes: lastNodes,
		Provider: provider, ProviderName: c.Provider, SelfID: c.SelfID, Seal: w.seal, PruneTTL: c.PruneTTL(),
		DirectTimeout: w.cfg.Proxy.DirectTimeout(), MaxBodyBytes: w.cfg.peerBodyBytes(), MaxIdleConns: w.idleConns(),
		Dial: w.deps.Dial, LookupIP: w.followIP, Authorities: w.authorities.system, Reach: w.transport.reach, Census: &w.census,
		Logger: w.deps.Logger, Registerer: w.deps.Registry,
		PassesOn:   w.passesOn,
		NonHolders: func(key job.Key) func(string) bool { return w.keys.NonHolders(key) }, // w.keys is set below
	}
	if w.regions != nil {
		cfg.RedirectWait = w.regions.MaxWait()
	}
	if w.cluster, err = membership.New(cfg); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if w.telemetry.tracer != nil {
		w.cluster.WrapTransport(w.telemetry.tracer.PeerTransport("forward"))
	}
	if w.transport.reach != nil {
		w.mover = &reach.Mover{Monitor: w.transport.reach, Queues: w.jobs.queueViews}
	}
	w.jobs.targets.SetNodes(w.cluster.Nodes())
	w.keys = keylookup.New(keylookup.Config{
		SelfID: c.SelfID, Store: w.storage.store, Peers: w.cluster, RouteOwners: owners, Draining: w.draining.Load, Moving: w.mover.Moving,
		HasValkey: w.cfg.claimsKeys() || w.storage.valkey != nil, Logger: w.deps.Logger, Registerer: w.deps.Registry,
		InValkey: w.findInValkey,
	})
	w.keys.Index, _ = w.storage.local.(keylookup.Index)
	if w.storage.replicator != nil {
		w.keys.Copies = w.storage.replicator
	}
	if w.storage.holders != nil {
		w.keys.Holders = w.storage.holders
	}
	w.addMembership()
	w.reloads.addDriftMonitor(w.cluster)
	w.addDuplicateCheck()
	return w.addHandoff()
}

// findInValkey is keylookup.Config.InValkey.
func (w *peerWiring) findInValkey(ctx context.Context, q *job.Request) *intake.Remote {
	if w.cfg.claimsKeys() {
		return idempotency.Claims{Shared: w.storage.shared}.Find(ctx, q)
	}
	copied, _ := w.storage.valkey.Group().Find(ctx, q.Key().Hash()) // after an error, the key stays unknown
	return keylookup.Describe(copied.Snapshot()).For(q)
}

func (w *peerWiring) addMembership() {
	w.register(feature{
		Name:      "cluster",
		Configure: func(c *api.Config) { c.Cluster = w.cluster },
		Routes:    w.cluster.Routes(),
		Wrap:      w.cluster.Authenticate,
		Health:    func(h *api.Health) { h.Cluster = new(w.clusterStatus()) },
		Ready:     w.cluster.ReadyForSites,
		ReadyForJobs: func() error {
			if err := w.cluster.Ready(); err != nil {
				return err
			}
			return w.keys.Ready() // it needs the member list
		},
		Run: func(ctx context.Context) error {
			defer w.membership.Done()
			return w.cluster.Run(ctx, w.jobs.targets.SetNodes)
		},
		Start: func() { w.membership.Add(1) },
		Drain: func(ctx context.Context) func() { w.cluster.AnnounceDraining(ctx); return nil },
		Close: w.cluster.Close,
	})
}

// addClusterSize registers the feature that stores the cluster's size for a restart without a member list. It returns the stored size, or 0.
func (w *peerWiring) addClusterSize(ctx context.Context) (last int) {
	if w.storage.pairs == nil || w.cfg.Cluster.Provider == providerStatic {
		return 0
	}
	last = membership.StoredSize(ctx, w.storage.pairs)
	w.register(feature{Name: "cluster size", Run: func(ctx context.Context) error { w.cluster.KeepSize(ctx, w.storage.pairs, last); return nil }})
	return last
}

func (w *peerWiring) newMemberProvider(tenants *membership.ActiveTenants, wasAlone bool) (membership.Provider, error) {
	switch c := w.cfg.Cluster; c.Provider {
	case providerGossip:
		keys, err := c.gossipKeys()
		return membership.Gossip(gossip.Config{
			Self: c.self(), Bind: c.GossipBind, Advertise: c.GossipAdvertise, Join: c.Join, Keys: keys, Load: tenants.Count,
			Region: w.cfg.Regions.Self, WasAlone: wasAlone, Admit: w.networks.Admit,
		}, gossip.Deps{Network: w.deps.Gossip, Logger: w.deps.Logger, Registerer: w.deps.Registry}), err
	case providerValkey:
		return membership.Valkey(valkey.Config{
			Self: c.self(), Aliases: membership.Aliases(w.cfg.Listen),
			Prefix: w.cfg.keyPrefixes().cluster, HashTag: w.cfg.Valkey.HashTag,
			Heartbeat: seconds(c.HeartbeatSecs), TTL: seconds(c.InstanceTTLSecs), Idle: seconds(c.IdleSecs),
			Busy: tenants.Busy, Work: tenants.All, Load: tenants.Count, Logger: w.deps.Logger, Registerer: w.deps.Registry,
		}, link.Config{
			Target: w.valkeyTarget(c.ValkeyURL), Timeout: milliseconds(c.ValkeyTimeoutMS), Logger: w.deps.Logger,
			AddRoundTrips: !w.cfg.hasMembershipTimeout(),
		}), nil
	default:
		members, err := c.members()
		return membership.Static(c.self(), members, w.deps.Logger), err
	}
}

// clusterStatus returns the cluster entry of GET /health.
func (w *peerWiring) clusterStatus() cluster.Status {
	s := w.cluster.Status()
	s.DifferingIDs = w.reloads.drift.Load().Differing()
	return s
}

// newRouteOwners returns the table that chooses the node which schedules a route.
func (w *peerWiring) newRouteOwners() *routeowner.Table {
	var loads func() hop.Loads
	if w.regions != nil {
		loads = func() hop.Loads { return w.via.Load().Loads() }
	}
	return routeowner.New(routeowner.Config{
		Loads:       loads,
		Bases:       func() map[string]congestion.Basis { return convertValues(w.via.Load().Routes(), w.plainBasis) },
		SelfID:      w.cfg.Cluster.SelfID,
		Unavailable: func() bool { return w.draining.Load() || w.storage.full() },
		Learning:    w.limits.policy.AwaitsShare,
		HasOrphans:  func() bool { return w.via.Load().HasOrphans() },

		MergeLearned: w.pool.registry.MergeLearned,
		HasWork:      func(target string) bool { return w.jobs.queue.Load(job.Lane{Target: target}).TargetBacklog > 0 },
	})
}

// ownedTarget returns the target of a route whose calls one node must schedule, and otherwise "". route may be nil.
func (w *peerWiring) ownedTarget(route *routing.Route) string {
	if route == nil {
		return ""
	}
	target := route.Target()
	isService := route.Listen != "" || route.PlainHTTP // its users share its slots by time
	comparesUsers := isService || len(route.Users) > 0
	learnsBackends := route.Pool != "" || w.limits.policy.Adaptive(job.Lane{Target: target}.Host())
	if comparesUsers || learnsBackends {
		return target
	}
	return ""
}

// plainBasis returns what limits the plain calls of a route at this node. route is nil if a reload has removed it.
func (w *peerWiring) plainBasis(route *routing.Route) congestion.Basis {
	if route == nil {
		return congestion.OtherLimit
	}
	switch target := route.Target(); {
	case route.HasKeys, route.HasRegions() && w.regions != nil, len(route.Users) > 0, !w.limits.policy.Unlimited(job.Lane{Target: target}.Host()):
		return congestion.OtherLimit
	case w.via.Load().IsThrottled(route): // a backend may state its limit only by rejecting calls
		return congestion.OtherLimit
	case route.Pool != "":
		return w.pool.registry.Basis(route.Pool)
	default:
		return w.jobs.queue.PlainBasis(target)
	}
}
