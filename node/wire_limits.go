package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// limitParts holds what decides how fast a target or a user is served.
type limitParts struct {
	policy     *targets.Policy
	hosts      *hostlimit.Set
	users      *userlimit.Policy
	knownHosts knownhosts.Set
	pauses     *pauses.Service // set by connect
	// answers counts the answers on sockets that a host, or one member of its pool, had begun at a time, and still sends.
	// The sockets set it.
	answers func(host, member string, since time.Time) int
}

// holdsJobs reports whether the job queue must send nothing to a host.
func (p *limitParts) holdsJobs(host string) bool { return p.policy.Held(host) || p.pauses.Holds(host) }

// shareUserLoads sends the node's running calls to the other members now.
func (p *limitParts) shareUserLoads(deadline time.Time) {
	if p.users.Peers != nil {
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		defer cancel()
		p.users.Peers.Flush(ctx)
	}
}

type limitWiring struct {
	*env
	*limitParts
	storage   *storageParts
	telemetry *telemetryParts
	// Built later.
	pool  *poolParts
	jobs  *jobParts
	peers *peerParts
}

func (w *limitWiring) build(ctx context.Context) (err error) {
	w.users = w.newUserPolicy()
	w.policy, err = targets.LoadPolicy(ctx, targets.Config{
		Targets: w.cfg.Targets, Webhooks: w.cfg.Webhooks, HintTTL: w.cfg.Pacing.HintTTL(), Idle: w.cfg.Pacing.Idle(),
		BackoffMax: w.cfg.RetryMaxBackoff(), Cooldown: w.cfg.cooldown(), Store: w.storage.store, Logger: w.deps.Logger,
	})
	w.hosts = hostlimit.NewSet(w.policy.TargetSettings)
	return err
}

// newUserPolicy returns the limits of users, which follow the current routes.
func (w *limitWiring) newUserPolicy() *userlimit.Policy {
	return &userlimit.Policy{
		TokensToday: w.telemetry.ledger.TokensToday,
		Limits: func(k userlimit.Key) userlimit.Limits {
			if route := w.currentRoutes()[k.Route]; route != nil {
				return userlimit.Limits(route.LimitsOf(k.User))
			}
			return userlimit.Limits{}
		},
		Covers: func(target string) bool { return w.currentRoutes().HasUserLimitsAt(target) },
	}
}

// connect shares the pauses, the known hosts and the loads of users with the other nodes.
func (w *limitWiring) connect(ctx context.Context) error {
	if err := w.addBackendPauses(ctx); err != nil {
		return err
	}
	if w.peers.cluster != nil || w.peers.regions != nil {
		w.addUserLoads()
		w.addTotals()
	}
	return w.addKnownHosts(ctx)
}

// addBackendPauses registers the pauses of backends, routes and hosts.
func (w *limitWiring) addBackendPauses(ctx context.Context) error {
	cfg := pauses.Config{
		Pools: w.pool.registry, Hosts: w.jobs.targets, Table: w.peers.state, Logger: w.deps.Logger,
		Store: w.storage.store, TableInMemory: w.storage.pairs == nil,
	}
	cfg.Released = func() { w.jobs.queue.Reconfigure(nil) }
	answers := func(host, member string, since time.Time) int {
		return w.answers(host, member, since) + w.carry.Load().Stranded(host, member)
	}
	cfg.Answers = func(pool, member string, since time.Time) int { return answers(job.PoolHost(pool), member, since) }
	w.jobs.targets.Answers = func(host string, since time.Time) int { return answers(host, "", since) }
	cfg.RouteHosts = func() []string { return w.currentRoutes().Hosts() }
	others := w.peers.fanout
	others.Census = senders{others.Census, w.peers}
	cfg.NodeID, cfg.Fanout = w.cfg.memberID(), &others
	cfg.MayReturnWithWork = w.peers.census.MayReturnWithWork
	cfg.TakenOver = func(name string) bool {
		if region, ok := strings.CutPrefix(name, "region "); ok {
			return w.peers.fanout.Census.Retired(region)
		}
		return w.peers.census.Cleared(name)
	}
	if w.peers.cluster != nil {
		cfg.Peers, cfg.Refuses = w.peers.cluster, w.peers.census.Refuses
	}
	if w.peers.regions != nil {
		cfg.Regions, cfg.Region = exchange.Regions{Router: w.peers.regions}, w.cfg.Regions.Self
		cfg.Receivers = func() (regions []string) {
			if w.peers.failover != nil {
				regions, _ = w.peers.failover.Receivers(w.cfg.QueuedTTL())
			}
			return regions
		}
		cfg.MayTakeOver = func(region string) bool {
			return w.peers.failover != nil && w.storage.valkey != nil && w.peers.regionMoves.Successor(region) == ""
		}
	}
	service, err := pauses.Load(ctx, cfg)
	if err != nil {
		return err
	}
	w.pauses = service
	w.register(feature{
		Name: "backend pauses", Configure: func(c *api.Config) { c.Pauses = service },
		Run: service.Run, Routes: service.Routes(),
	})
	return nil
}

// senders is the census for pauses and limits. A node or a region that was taken over may only be cut off, and still send requests.
type senders struct {
	fanout.Census
	peers *peerParts
}

func (s senders) Away(context.Context, []string, bool) []string {
	if s.peers.cluster == nil {
		return nil
	}
	return s.peers.cluster.MaySend()
}

func (s senders) Cleared(id string) bool { return s.peers.census.Dead(id) }

func (senders) Retired(string) bool { return false }

// addKnownHosts stores and shares the hosts that have responded.
func (w *limitWiring) addKnownHosts(ctx context.Context) error {
	hosts := &w.knownHosts
	if err := hosts.Follow(ctx, w.peers.state); err != nil {
		return fmt.Errorf("read the known hosts: %w", err)
	}
	flush := func(context.Context) { hosts.Flush(w.peers.state) }
	w.register(feature{
		Name: "known hosts", Stop: flushOnStop(flush),
		Run: func(ctx context.Context) error { ctxtime.Every(ctx, time.Second, flush); return nil },
	})
	return nil
}

// addTotals divides the limits that are totals among the members and the regions, and lends the idle shares.
func (w *limitWiring) addTotals() {
	d := &targets.Divider{Service: w.jobs.targets, SelfID: w.cfg.memberID(), Members: w.peers.otherMembers()}
	d.Service.NodeID, d.Service.Region = d.SelfID, w.cfg.Regions.Self
	d.Joining = func() bool {
		wait := w.peers.state.Wait()
		return wait == fleetstate.ForFirstExchange || wait == fleetstate.ForMembers
	}
	c := lending.Config{SelfID: d.SelfID, Limits: w.jobs.targets, Peers: noLenders{}, Owned: w.ownedLimits, Logger: w.deps.Logger}
	if cluster := w.peers.cluster; cluster != nil {
		d.Unreachable = cluster.ProbeFailed
		d.LookupIP = w.deps.LookupIP
		c.Peers = membership.Lenders{Cluster: cluster}
	}
	if moves := w.peers.regionMoves; w.peers.regions != nil {
		d.Region = w.cfg.Regions.Self
		d.Regions = w.peers.otherRegions()
		d.Table = w.peers.state
		d.Retired = func(region string) bool { return moves.Retired(region) || moves.TakenOver(region) }
		d.Drained = w.peers.inDrainedRegion
		d.LookupIP = w.deps.LookupIP
		c.Region, c.Regions, c.Abroad = d.Region, d.Regions, d.Abroad
	}
	d.Update()
	leases := lending.New(c)
	w.jobs.targets.Watch(leases.Watcher)
	f := feature{Name: "leases", Run: leases.Run}
	if w.peers.cluster != nil {
		f.Routes = peerRoute(lending.Path, leases)
	}
	if w.peers.regions != nil {
		f.Routes = slices.Concat(f.Routes, peerRoute(lending.RegionPath, leases), peerRoute(targets.RegionPath, d),
			peerRoute(targets.RegionPathV0130, http.HandlerFunc(d.ServeV0130)))
	}
	w.register(f)
	w.register(feature{Name: "totals", Run: d.Run, Diagnose: d.Diagnose})
}

// noLenders is the lending.Peers of a node without a cluster.
type noLenders struct{ exchange.None }

func (noLenders) Vanished() []string { return nil }

// ownedLimits returns the limits of the routes that this node owns.
func (w *limitWiring) ownedLimits() (keys []lending.Key) {
	if w.peers.cluster == nil {
		return nil
	}
	for _, target := range w.peers.cluster.OwnedTargets() {
		keys = append(keys, targets.KeysOf(job.Lane{Target: target}.Host())...)
	}
	return keys
}

// addUserLoads makes the limits of users cover the calls that run on other members and in other regions.
func (w *limitWiring) addUserLoads() {
	syncer := userlimit.NewSyncer(w.cfg.Cluster.SelfID, w.peers.otherMembers(), w.jobs.queue.UserLoads, w.hasUserLimits)
	w.users.Peers = syncer
	w.register(feature{
		Name: "user loads", Run: syncer.Run,
		Routes: peerRoute(userlimit.PeerPath, syncer),
		Stop:   func(deadline time.Time) error { w.shareUserLoads(flushDeadline(deadline)); return nil },
	})
	if w.peers.regions == nil {
		return
	}
	w.register(feature{
		Name:   "user loads of regions",
		Routes: peerRoute(userlimit.RegionPath, http.HandlerFunc(syncer.ServeRegion)),
		Run: func(ctx context.Context) error {
			return syncer.FollowRegions(ctx, w.peers.otherRegions(), w.hasUserLimits)
		},
	})
}

func (w *limitWiring) hasUserLimits() bool { return w.currentRoutes().HasUserLimits() }

// targetDelivery serves the parts that are built before the policy.
func (p *limitParts) targetDelivery(host string) delivery.Rules { return p.policy.TargetDelivery(host) }
