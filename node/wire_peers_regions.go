package node

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/redirect/fly"
)

// regionParts is zero without regions.
type regionParts struct {
	regions     *redirect.Router
	listing     fleet.Listing // the provider of regions
	pins        redirect.Pins
	regionMoves *failover.Records
	// regionClient and regionSigner reach the nodes of other regions.
	regionClient *egress.Client
	regionSigner cluster.Seal
	failover     *failover.Service // nil without a peer secret
}

// otherRegions returns the other regions as the peers of an exchange.
func (p *regionParts) otherRegions() exchange.Peers {
	if p.regions == nil {
		return exchange.None{}
	}
	return exchange.Regions{Router: p.regions}
}

// isAsleep reports whether a region of the fleet has no address, although no drain has emptied it.
func (p *regionParts) isAsleep(c RegionsConfig, region string) bool {
	if p.regions == nil || region == "" || p.regionMoves.Retired(region) {
		return false
	}
	for _, r := range p.regions.Status().Regions {
		if r.Name == region {
			return r.State == redirect.Asleep
		}
	}
	return len(c.Static)+len(c.FlyRegions) == 0 // discovery then lists only the regions that have Machines
}

// inDrainedRegion reports whether an operator has drained the node's region, so that its failing readiness is no fault.
func (p *regionParts) inDrainedRegion() bool { return p.failover != nil && p.failover.Drained() }

// hopMargin is what a hop may take beyond the remote direct attempt: connecting, a forward to the tenant's owner, a wait
// for a shared claim, and storing the job.
const hopMargin = 4 * time.Second

// addRegions registers the redirection of /proxy requests and of routes' calls to other regions, if any are configured.
func (w *peerWiring) addRegions(ctx context.Context) error {
	c := w.cfg.Regions
	if !c.enabled() {
		return nil
	}
	pins, err := pinsOf(w.storage.local)
	if err != nil {
		return err
	}
	if w.regionMoves, err = failover.LoadRecords(ctx, w.state, w.storage.pairs); err != nil {
		return err
	}
	// Other regions are usually at private addresses, which AQUIFER_EGRESS may forbid to jobs.
	peers, err := w.newInternalClient()
	if err != nil {
		return err
	}
	w.pins, w.regionClient, w.regionSigner = pins, peers, w.seal
	if w.regions, err = w.newRegionRouter(ctx, peers, pins); err != nil {
		peers.Close()
		return err
	}
	w.pool.registry.SetRegions(c.Self, hop.NewClient(w.regions, w.deps.Registry))
	w.register(feature{Name: "regions as backends", Run: func(ctx context.Context) error { w.pool.registry.FollowRegions(ctx); return nil }})
	f := feature{
		Name:      "regions",
		Configure: func(a *api.Config) { a.Regions, a.Region = w.regions, c.Self },
		Run:       func(ctx context.Context) error { return w.runRegions(ctx, w.regions, pins) },
		Close:     peers.Close,
	}
	if !w.cfg.Cluster.Enabled { // A cluster verifies signatures and logs the warning itself.
		if !w.seal.Enforced() {
			w.deps.Logger.Warn("AQUIFER_PEER_SECRET is not set: any client in AQUIFER_TRUSTED_NETWORKS can pose as a node of another region")
		}
		f.Wrap = func(next http.Handler) http.Handler {
			return cluster.NewGate(next, cluster.GateConfig{
				Seal: w.seal, MaxBodyBytes: w.cfg.peerBodyBytes(), Logger: w.deps.Logger, Registerer: w.deps.Registry,
			})
		}
	}
	w.register(f)
	return nil
}

func (w *peerWiring) newRegionRouter(ctx context.Context, peers *egress.Client, pins redirect.Pins) (*redirect.Router, error) {
	provider, err := w.newRegionProvider(peers)
	if err != nil {
		return nil, err
	}
	w.listing.Provider = provider
	c := w.cfg.Regions
	var remembered []redirect.Region
	if w.storage.pairs != nil {
		remembered = membership.StoredRegionMembers(ctx, w.storage.pairs)
	}
	return redirect.New(redirect.Config{
		Self: c.Self, NodeID: w.cfg.memberID(), Provider: &w.listing, ProviderName: c.provider(), Pins: pins, Seal: w.seal, Dial: peers.Dial,
		ListsSeeds: c.provider() == regionsStatic, Remembered: remembered, Members: w.members,
		PollInterval: seconds(c.PollSeconds), HopTimeout: w.cfg.Proxy.DirectTimeout() + hopMargin, MaxRegions: c.MaxHops,
		GateCooldown: seconds(c.GateCooldownSeconds), RetryAfter: seconds(c.RetryAfterSeconds),
		PinTTL:          max(w.cfg.QueuedTTL()+max(w.cfg.FailedTTL(), w.cfg.CompletedTTL()), w.cfg.keyRetention()),
		CompletedPinTTL: w.cfg.CompletedTTL(), SucceededPinTTL: w.cfg.keyRetention(),
		SharedIdempotency: w.cfg.claimsKeys(), Successor: w.regionMoves.Successor, Retired: w.regionMoves.Retired,
		Authorities: w.authorities.system,
		Changed:     w.pool.registry.RegionsChanged, WrapTransport: w.telemetry.tracer.PeerTransport("hop"), Logger: w.deps.Logger, Registerer: w.deps.Registry,
	})
}

func (w *peerWiring) newRegionProvider(peers *egress.Client) (redirect.Provider, error) {
	c, port := w.cfg.Regions, uint16(w.cfg.Port)
	switch c.provider() {
	case regionsFlyDNS:
		return fly.DNS{App: c.FlyApp, Only: c.FlyRegions, Port: port, Server: c.dnsServer()}, nil
	case regionsFlyMachines:
		return fly.NewMachines(fly.MachinesConfig{
			App: c.FlyApp, Token: c.FlyAPIToken, Only: c.FlyRegions, ProcessGroup: c.FlyProcessGroup, Port: port,
			APIURL: c.FlyAPIURL, Transport: outbound.Transport{Client: peers},
		})
	default:
		return redirect.ParseStatic(c.Static)
	}
}

// runRegions probes the regions and removes expired pins from the Pebble store until ctx ends. Other stores remove their own.
func (w *peerWiring) runRegions(ctx context.Context, router *redirect.Router, pins redirect.Pins) error {
	var group errgroup.Group
	group.Go(func() error { return router.Run(ctx) })
	if w.storage.pairs != nil {
		group.Go(func() error { membership.KeepRegionMembers(ctx, w.storage.pairs, router); return nil })
	}
	if pins, ok := pins.(*pebblestore.Pins); ok {
		for ctxtime.Sleep(ctx, time.Minute) {
			if _, err := pins.Expire(ctx, time.Now()); err != nil && ctx.Err() == nil {
				w.deps.Logger.Warn("could not remove expired redirect pins", "error", err)
			}
		}
	}
	return group.Wait()
}

// addFailover registers the moves of jobs between regions.
func (w *peerWiring) addFailover(ctx context.Context) (err error) {
	if !w.cfg.movesBetweenRegions() {
		return nil
	}
	var group replication.Group
	if w.storage.replicator != nil {
		group = w.storage.replicator.Group()
	}
	w.failover, err = failover.New(ctx, failover.Config{
		Region: w.cfg.Regions.Self, NodeID: w.cfg.memberID(), Mode: w.cfg.Regions.Failover, Takeover: seconds(w.cfg.Replication.TakeoverSeconds),
		QueuedTTL: w.cfg.QueuedTTL(), KeyTTL: w.cfg.keyRetention(), CompletedTTL: w.cfg.CompletedTTL(), SharedKeys: w.cfg.claimsKeys(),
		Records: w.regionMoves, Router: w.regions, Store: w.storage.store, Copies: w.storage.valkey,
		Group: group, Cluster: w.cluster, Keys: w.keys,
		Order: w.jobs.order, Census: &w.census, Backlog: w.jobs.backlog, MemberProtocol: w.memberProtocol,
		Taker: w.taker, Holds: w.jobs.holds, Scheduler: w.jobs.scheduler,
		Unreachable: &reach.Mover{Monitor: w.transport.regionReach, Queues: w.jobs.queueViews}, HasClient: w.jobs.clients.HasWaiter,
		Paused: w.limits.policy.Paused, HeldJobs: w.heldJobs, LookupIP: w.deps.LookupIP, Logger: w.deps.Logger,
		Repeated: w.operations.Repeated, KeyBudget: w.regionKeyBudget, Registerer: w.deps.Registry,
		DiskFull:     func() bool { return w.storage.ready() != nil || w.storage.gate.CheckDisk() != nil },
		Ready:        func() error { return cmp.Or(w.failover.CheckDrained(), w.checkDraining(), w.features.Ready()) },
		Lacks:        w.lacks,
		MayRepeat:    w.mayRepeatLocalJob,
		PausedOnlyIn: func(region, host string) bool { return w.limits.pauses.PausedOnlyIn(region, host) },
		RouteTarget: func(name string) string {
			if route := w.currentRoutes()[name]; route != nil {
				return route.Target()
			}
			return ""
		},
		Allowed: failover.Domains{URL: w.cfg.AllowedURLDomains, Webhook: w.cfg.AllowedWebhookDomains},
		RoutingKey: func(j *job.Job) string {
			return membership.RoutingKey(j, w.ownedTarget(w.currentRoutes()[batches.RouteOf(j)]))
		},
	})
	if err != nil {
		return err
	}
	if w.jobs.order != nil {
		w.jobs.order.Peers = w.failover.OrderGate(w.jobs.order.Peers)
	}
	if w.duplicates == nil {
		w.addDuplicateCheck()
	}
	// The shutdown's own handoff must find the queues at rest.
	stopping, stop := context.WithCancel(context.Background())
	w.register(feature{
		Name: "failover", Routes: w.failover.Routes(), Configure: w.configureFailover, Diagnose: w.failover.Diagnose,
		Run:   func(ctx context.Context) error { return w.failover.Run(ctx, stopping) },
		Drain: func(context.Context) func() { stop(); return nil },
		Close: stop,
	})
	keys := w.failover.RegionKeys
	w.jobs.regionKeys = keys
	w.register(feature{Name: "keys of regions", Run: keys.Run, Diagnose: keys.Diagnose, Stop: flushOnStop(keys.Flush)})
	w.addRegionReach()
	return nil
}

// regionKeyBudget returns the disk space for other regions' idempotency keys: a tenth of what the store may use.
func (w *peerWiring) regionKeyBudget() int64 {
	limit := w.storage.gate.View().DBMaxBytes
	if limit <= 0 {
		limit = math.MaxInt64
	}
	if _, total, err := w.diskSpace(); err == nil && total > 0 {
		limit = min(limit, total)
	}
	return limit / 10
}

// mayRepeatLocalJob is failover.Config.MayRepeat.
func (w *peerWiring) mayRepeatLocalJob(ctx context.Context, held job.Snapshot) bool {
	if w.keys != nil {
		if _, err := w.keys.FindOrdered(ctx, keylookup.OrderQuery{Key: held.Job.Request.OrderHash()}); err != nil {
			return true
		}
	}
	return w.duplicates.HasOriginal(ctx, held)
}

// lacks is failover.Config.Lacks.
func (w *peerWiring) lacks(route, pool string) string {
	switch {
	case route != "" && w.currentRoutes()[route] == nil:
		return "the route " + route
	case pool != "" && !w.pool.registry.Has(pool):
		return "the pool " + pool
	}
	return ""
}

func (w *peerWiring) configureFailover(c *api.Config) {
	c.Failover = w.failover
	if w.storage.replicator != nil {
		c.Orphan = w.orphan
	}
}

// orphan returns a job from its copy, in this region or a silent one, while no running node has the job.
func (w *peerWiring) orphan(ctx context.Context, id job.ID) (s job.Snapshot, found bool) {
	if w.storage.replicator == nil {
		return s, false
	}
	s, found = w.storage.replicator.Orphan(ctx, id)
	if found || w.failover == nil || w.storage.valkey == nil {
		return s, found
	}
	return w.failover.Orphan(ctx, id)
}

// addRegionReach is addReach with the other regions as peers. A member of a cluster serves their checks as it does its peers'.
func (w *peerWiring) addRegionReach() {
	w.transport.regionReach.Config = reach.Config{
		Egress: w.transport.egress, Peers: w.otherRegions(), Members: w.pool.registry.MemberURLs, Paused: w.limits.policy.Paused, Logger: w.deps.Logger,
		Asks: w.failover.ChecksAddress, Available: func() bool { return w.failover.Ready() == nil && !w.storage.full() },
	}
	f := feature{Name: "reach of regions", Run: w.transport.regionReach.Run}
	if w.transport.reach == nil {
		f.Routes = peerRoute(reach.Path, failover.OnlyPeers(w.transport.regionReach.ServeHTTP))
	}
	w.register(f)
}

// mayBeInOtherRegion suspends a job or webhook that another region may have taken over or is about to get, and reports whether it did.
func (w *peerWiring) mayBeInOtherRegion(ctx context.Context, q *queue.Queue, lane job.Lane, id job.ID) bool {
	return w.failover != nil && (w.storage.valkey != nil && w.failover.Hold(ctx, q, lane, id) || w.failover.HoldForDrain(ctx, q, lane, id))
}

// mayBeElsewhere is mayBeInOtherRegion, but also suspends what the node's holder may have taken over.
func (w *peerWiring) mayBeElsewhere(ctx context.Context, q *queue.Queue, lane job.Lane, id job.ID) bool {
	if h := w.storage.holders; h != nil && h.Hold(ctx, q, lane, id) {
		return true
	}
	return w.mayBeInOtherRegion(ctx, q, lane, id)
}

// MayStart keeps a job from starting while a peer or another region may run it.
func (w *peerWiring) MayStart(ctx context.Context, s job.Snapshot) bool {
	if !w.duplicates.MayStart(ctx, s) {
		return false
	}
	return !w.mayBeElsewhere(ctx, w.jobs.queue, s.Job.Lane(), s.Job.ID)
}
