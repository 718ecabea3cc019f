package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addCluster registers the node's cluster membership, if it is enabled.
func (n *Node) addCluster(ctx context.Context, p *parts) error {
	c := n.cfg.Cluster
	if !c.Enabled {
		return nil
	}
	owners, lastNodes := n.newRouteOwners(p), n.addClusterSize(ctx, p)
	provider, err := n.newMemberProvider(&membership.ActiveTenants{Jobs: p.jobs, Webhooks: p.webhooks, Store: p.store}, lastNodes == 1)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	cfg := membership.Config{
		RouteOwners: owners, OwnedTarget: func(route string) string { return p.ownedTarget(n.via.Load().Routes()[route]) },
		PlainBasis: func(route string) congestion.Basis { return p.plainBasis(n.via.Load().Routes()[route]) },
		RouteOf:    batches.RouteOf, Draining: n.draining.Load, Full: p.full, MemoryLimit: n.MemoryLimit(), LastNodes: lastNodes,
		Provider: provider, ProviderName: c.Provider, SelfID: c.SelfID, PeerSecrets: c.PeerSecret, PruneTTL: c.PruneTTL(),
		DirectTimeout: n.cfg.Proxy.DirectTimeout(), MaxBodyBytes: n.cfg.peerBodyBytes(), MaxIdleConns: n.idleConns(),
		Dial: n.deps.Dial, LookupIP: n.followIP, Reach: p.reach, Census: &p.census,
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
		PassesOn:   func(ctx context.Context, q *job.Request) bool { return n.passesOn(ctx, p, q) },
		NonHolders: func(key job.Key) func(string) bool { return p.keys.NonHolders(key) }, // p.keys is set below
	}
	if p.regions != nil {
		cfg.RedirectWait = p.regions.MaxWait()
	}
	if p.cluster, err = membership.New(cfg); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	p.targets.SetNodes(p.cluster.Nodes())
	p.keys = keylookup.New(keylookup.Config{
		SelfID: c.SelfID, Store: p.store, Peers: p.cluster, RouteOwners: owners, Draining: n.draining.Load, Moving: p.mover.Moving,
		HasValkey: n.cfg.claimsKeys() || p.replicator != nil, Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	p.register(feature{
		name:      "cluster",
		configure: func(c *api.Config) { c.Cluster = p.cluster },
		routes:    p.cluster.Routes(),
		wrap:      p.cluster.Authenticate,
		health:    func(h *api.Health) { h.Cluster = n.clusterStatus(p) },
		ready:     p.cluster.ReadyForSites,
		run: func(ctx context.Context) error {
			defer p.membership.Done()
			return p.cluster.Run(ctx, p.targets.SetNodes)
		},
		start: func() { p.membership.Add(1) },
		drain: func(ctx context.Context) func() { p.cluster.AnnounceDraining(ctx); return nil },
		close: p.cluster.Close,
	})
	n.addDriftMonitor(p)
	leases := lending.New(lending.Config{SelfID: c.SelfID, Limits: p.targets, Peers: membership.Lenders{Cluster: p.cluster}, Owned: p.ownedLimits, Logger: n.deps.Logger})
	p.register(feature{
		name: "leases", routes: []mux.Route{{Pattern: "POST " + lending.Path, Access: mux.Peer, Handler: leases}}, run: leases.Run,
	})
	return nil
}

// newRouteOwners returns the table that chooses the node which schedules a route.
func (n *Node) newRouteOwners(p *parts) *routeowner.Table {
	var loads func() hop.Loads
	if p.regions != nil {
		loads = func() hop.Loads { return n.via.Load().Loads() }
	}
	return routeowner.New(routeowner.Config{
		Loads:       loads,
		Bases:       func() map[string]congestion.Basis { return convertValues(n.via.Load().Routes(), p.plainBasis) },
		SelfID:      n.cfg.Cluster.SelfID,
		Unavailable: func() bool { return n.draining.Load() || p.full() },
		Learning:    p.policy.AwaitsShare,
		HasOrphans:  func() bool { return n.via.Load().HasOrphans() },
		HasWork:     func(target string) bool { return p.jobs.Load(job.Lane{Target: target}).TargetBacklog > 0 },
	})
}

// clusterStatus returns the cluster entry of GET /health.
func (n *Node) clusterStatus(p *parts) cluster.Status {
	s := p.cluster.Status()
	s.DifferingIDs = n.reloads.drift.Load().Differing()
	return s
}

// otherMembers returns the other members as the peers of an exchange.
func (p *parts) otherMembers() exchange.Peers {
	if p.cluster == nil {
		return exchange.None{}
	}
	return p.cluster
}

// ownedTarget returns the target of a route whose calls one node must schedule, and otherwise "". route may be nil.
func (p *parts) ownedTarget(route *routing.Route) string {
	if route == nil {
		return ""
	}
	target := route.Target()
	isService := route.Listen != "" || route.PlainHTTP // its users share its slots by time
	comparesUsers := isService || len(route.Users) > 0
	learnsBackends := route.Pool != "" || p.policy.Adaptive(job.Lane{Target: target}.Host())
	if comparesUsers || learnsBackends {
		return target
	}
	return ""
}

// plainBasis returns what limits the web requests of a route at this node. route is nil if a reload has removed it.
func (p *parts) plainBasis(route *routing.Route) congestion.Basis {
	if route == nil {
		return congestion.OtherLimit
	}
	switch target := route.Target(); {
	case route.HasKeys, route.HasRegions(), len(route.Users) > 0, !p.policy.Unlimited(job.Lane{Target: target}.Host()):
		return congestion.OtherLimit
	case route.Pool != "":
		return p.pools.Basis(route.Pool)
	default:
		return p.jobs.PlainBasis(target)
	}
}

// ownedLimits returns the limits of the routes that this node owns.
func (p *parts) ownedLimits() (keys []lending.Key) {
	for _, target := range p.cluster.OwnedTargets() {
		keys = append(keys, lending.Key{Host: job.Lane{Target: target}.Host()})
	}
	return keys
}

// addKeyLookup registers the lookup of idempotency keys between cluster members, and returns the intake's hook. The hook is nil
// without a cluster. Nodes with shared idempotency use it too, because Valkey may have lost a key.
func (n *Node) addKeyLookup(p *parts) func(context.Context, *job.Request) (*intake.Remote, func(), error) {
	if p.keys == nil {
		return nil
	}
	p.register(feature{
		name: "key lookup", routes: []mux.Route{{Pattern: "POST " + keylookup.Path, Access: mux.Peer, Handler: p.keys}}, run: p.keys.Run,
		drain: func(context.Context) func() { p.keys.ProbeNow(); return nil }, // the calls' time depends on which peers are available
	})
	return p.keys.Find
}

func (n *Node) newMemberProvider(tenants *membership.ActiveTenants, wasAlone bool) (membership.Provider, error) {
	switch c := n.cfg.Cluster; c.Provider {
	case providerGossip:
		keys, err := c.gossipKeys()
		return membership.Gossip(gossip.Config{
			Self: c.self(), Bind: c.GossipBind, Advertise: c.GossipAdvertise, Join: c.Join, Keys: keys, Load: tenants.Count,
			WasAlone: wasAlone,
		}, gossip.Deps{Network: n.deps.Gossip, Logger: n.deps.Logger, Registerer: n.deps.Registry}), err
	case providerValkey:
		return membership.Valkey(valkey.Config{
			Self: c.self(), Aliases: membership.Aliases(n.cfg.Listen), Prefix: c.ValkeyPrefix, HashTag: n.cfg.Valkey.HashTag,
			Heartbeat: seconds(c.HeartbeatSecs), TTL: seconds(c.InstanceTTLSecs), Idle: seconds(c.IdleSecs),
			Busy: tenants.Busy, Work: tenants.All, Load: tenants.Count, Logger: n.deps.Logger, Registerer: n.deps.Registry,
		}, link.Config{
			Target: n.cfg.Valkey.target(c.ValkeyURL), Timeout: milliseconds(c.ValkeyTimeoutMS), Logger: n.deps.Logger,
			AddRoundTrips: !n.cfg.hasMembershipTimeout(),
		}), nil
	default:
		members, err := c.members()
		return membership.Static(c.self(), members, n.deps.Logger), err
	}
}

// addHandoff registers the handoff of work between cluster members. Node.handOff starts it during the shutdown.
func (n *Node) addHandoff(p *parts) (err error) {
	if !n.cfg.handsOff() {
		return nil
	}
	rebalancer := n.addRebalancing(p)
	p.handoff, err = p.cluster.NewHandoff(membership.HandoffConfig{
		Store: p.store, Queues: n.lines(p), Holds: p.holds, Mover: p.mover, Scheduler: p.scheduler,
		Backlog: p.backlog, Admit: p.gate.Admit, Rebalance: rebalancer.Run,
		Announce: func(ctx context.Context, jobs []store.Handed) {
			rebalancer.Arrived()
			p.keys.Announce(ctx, jobs)
		},
	})
	if err != nil {
		return err
	}
	p.register(feature{name: "handoff", routes: p.handoff.Routes(), run: p.handoff.Resume})
	n.addReach(p)
	return nil
}

// lines returns the queues that jobs from other nodes join.
func (n *Node) lines(p *parts) handoff.Lines {
	return handoff.Lines{
		Calls: p.jobs, Deliveries: p.webhooks, Delayed: p.delayed, Wake: p.scheduler.Wake, Joined: p.jobJoined,
		Prepare: func(j *job.Job) { n.via.Load().Adopt(j) },
		Left: func(work []store.Handed) {
			if p.jobsLeft(work); !n.draining.Load() {
				p.redirectStreams(work)
			}
		},
	}
}

// memberID returns the ID by which other nodes identify this one.
func (c *Config) memberID() string { return cmp.Or(c.Cluster.SelfID, c.NodeID) }

// nodeTag returns the tag that all job IDs of this node contain.
func (c *Config) nodeTag() job.NodeTag { return job.TagOf(c.memberID()) }

// handsOff reports whether the node hands off work and accepts handoffs. That needs a cluster with a peer secret, because
// otherwise any client could inject jobs as a peer.
func (c *Config) handsOff() bool { return c.Cluster.Enabled && len(c.Cluster.PeerSecret) > 0 }

// peerBodyBytes returns the largest body that a peer may send. It fits a job with the largest request and the largest response.
func (c *Config) peerBodyBytes() int64 {
	const rest = 1 << 20 // a batch of small jobs
	if c.MaxBodyBytes == 0 {
		return 1 << 30
	}
	return c.routeBodyBytes() + c.MaxResponseBytes + rest
}

// self returns this node as a cluster member.
func (c ClusterConfig) self() cluster.Member {
	address, _ := cluster.ParseAddress(c.SelfAddr) // Validate rejects an invalid address
	return cluster.Member{
		ID: c.SelfID, Address: address, Region: c.Region, State: cluster.Active, Capacity: c.MaxActiveUsers, Version: version.String(),
	}
}

// logAttrs returns the log attributes that describe the node's membership, or nil without a cluster.
func (c ClusterConfig) logAttrs() []any {
	if !c.Enabled {
		return nil
	}
	return []any{"cluster", c.Provider, "member", c.SelfID, "member_address", c.SelfAddr}
}

// members parses the static member list.
func (c ClusterConfig) members() ([]cluster.Member, error) {
	return cluster.ParseMembers(strings.Join(c.Members, ","))
}

// gossipKeys parses the keys that encrypt gossip.
func (c ClusterConfig) gossipKeys() ([][]byte, error) {
	return gossip.ParseKeys(strings.Join(c.GossipKey, ","))
}
