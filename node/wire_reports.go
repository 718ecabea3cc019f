package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/console"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/api/users"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/internal/web/traffic"
)

// reportWiring builds what shows the state of the node and its fleet. No other subject uses it.
type reportWiring struct {
	*env
	storage   *storageParts
	transport *transportParts
	telemetry *telemetryParts
	limits    *limitParts
	jobs      *jobParts
	peers     *peerParts
	intake    *intakeParts
	batches   *batchParts
	reloads   *reloader
}

func (w *reportWiring) build(ctx context.Context) error {
	w.register(feature{Name: "readings", Health: w.health, Measure: w.measure})
	w.addUserReport()
	w.addTrafficReport()
	w.addConsole()
	w.addRosters()
	return errors.Join(w.addUndelivered(ctx), w.addFleet())
}

// addUndelivered keeps the notices of webhooks through a restart.
func (w *reportWiring) addUndelivered(ctx context.Context) error {
	records := w.storage.pairs
	if records == nil {
		return nil
	}
	if err := w.jobs.undelivered.Load(ctx, records); err != nil {
		return fmt.Errorf("read the undelivered webhooks: %w", err)
	}
	w.register(feature{Name: "undelivered webhooks", Run: func(ctx context.Context) error {
		w.jobs.undelivered.KeepSaved(ctx, records)
		return nil
	}})
	return nil
}

func (w *reportWiring) health(h *api.Health) {
	v, stats := w.storage.gate.View(), w.jobs.queue.Stats()
	h.Admission = api.Admission{Enabled: true, Readings: &api.Readings{
		MemoryMB: v.MemoryMB, MemoryReservedMB: v.MemoryReservedMB, MemoryLimitMB: v.MemoryLimitMB,
		DBBytes: v.DBBytes, DBMaxBytes: v.DBMaxBytes, MaxBodyBytes: v.MaxBodyBytes,
		RetryAfterSeconds: v.RetryAfterSeconds, SyncLagMS: v.SyncLagMS,
	}}
	h.Queues = api.Queues{Active: stats.Lanes, Backlog: int64(stats.Backlog), AdmissionPressure: w.jobs.admission.Pressure()}
}

func (w *reportWiring) measure(r *load.Readings) {
	v := w.storage.gate.View()
	r.Memory = load.Usage{Used: (v.MemoryMB + v.MemoryReservedMB) * admit.MB, Limit: v.MemoryLimitMB * admit.MB}
	r.Store = load.Usage{Used: v.DBBytes, Limit: v.DBMaxBytes}
	r.Backlog = load.FullestTarget(w.jobs.queue, w.jobs.admission.MaxPending)
	if w.cfg.Inbound.Enabled {
		r.Waiting = w.jobs.queue.Stats().Waiting
	}
	r.Users = load.Users(w.jobs.queue, w.jobs.webhooks)
}

// addUserReport registers GET /users.
func (w *reportWiring) addUserReport() {
	service := &users.Service{Table: w.currentRoutes, Activity: w.jobs.queue.UserActivity, Ledger: w.telemetry.ledger}
	if w.peers.cluster != nil || w.peers.regions != nil {
		service.Peers = &w.peers.fanout
	}
	w.register(feature{
		Name: "users", Routes: service.Routes(),
		Configure: func(c *api.Config) { c.Timeline.Routes = service.ReportOn },
	})
}

// addTrafficReport registers GET /traffic, which asks the other members for their part.
func (w *reportWiring) addTrafficReport() {
	reporter := &traffic.Reporter{
		Local: w.traffic, Peers: &w.peers.fanout, Region: w.peers.census.Region, Regions: exchange.Regions{Router: w.peers.regions},
	}
	routes := []mux.Route{{Pattern: "GET /traffic", Access: mux.Admin, Handler: reporter}}
	if w.peers.cluster != nil {
		routes = append(routes, peerRoute(traffic.PeerPath, http.HandlerFunc(reporter.ServePeer))...)
	}
	w.register(feature{Name: "traffic report", Routes: routes})
}

// traffic returns the reports of this node's busy routes, with the totals of their limits in place of its shares.
func (w *reportWiring) traffic() []trafficwire.Route {
	reports := w.via.Load().Traffic()
	for i := range reports {
		route, limit := w.currentRoutes()[reports[i].Name], &reports[i].Limit
		if route == nil { // a reload has removed it
			continue
		}
		total, overridden := w.jobs.targets.DividedTotal(route.Target(), route.Host(), limit.Name)
		limit.Override = overridden
		if limit.Name == waitreason.LimitRate {
			limit.RPS = cmp.Or(total, limit.RPS)
		}
		total, _ = w.jobs.targets.DividedTotal(route.Target(), route.Host(), waitreason.LimitConcurrency)
		limit.MaxConcurrent = cmp.Or(int(total), limit.MaxConcurrent)
	}
	return reports
}

// addConsole registers the web console, and GET /stats and its history, which feed the console's charts.
func (w *reportWiring) addConsole() {
	startedAt := time.Now().UnixMilli()
	read := func() api.Stats {
		jobs, finished := w.jobs.queue.Stats(), w.telemetry.metrics.Totals()
		return api.Stats{
			StartedAt: startedAt, Accepted: w.intake.service.Accepted(), Released: w.jobs.queue.Released(),
			Completed: finished.Completed, Cancelled: finished.Cancelled, Failed: finished.Failed, FailedAttempts: finished.FailedAttempts,
			Backlog: jobs.Backlog, Delayed: w.batches.delayedUserJobs(w.jobs), InFlight: jobs.InFlight, PendingWebhooks: w.jobs.webhooks.Stats().Backlog,
		}
	}
	history := &console.History[api.Stats]{Read: func() api.Stats {
		s := read()
		s.Time, s.Draining = time.Now().UnixMilli(), w.draining.Load()
		return s
	}}
	w.register(feature{
		Name: "console", Routes: []mux.Route{console.Route(), console.RootRoute()}, Run: history.Run,
		Configure: func(c *api.Config) { c.Stats, c.StatsHistory = read, history.All },
	})
}

// addFleet registers the routes under /fleet. A node without regions serves them too, because it may have a cluster.
func (w *reportWiring) addFleet() error {
	// Other nodes are usually at private addresses, which AQUIFER_EGRESS may forbid to jobs.
	peers, err := w.newInternalClient()
	if err != nil {
		return err
	}
	startedAt := time.Now().UnixMilli()
	service := &fleet.Service{
		NodeID: w.cfg.memberID(), Members: w.peers.members, Draining: w.draining.Load, Seal: w.seal, Transport: outbound.Transport{Client: peers},
		Regions: w.peers.regions, Reload: w.reloads.reloadAndReport, Compare: w.reloads.compareMembers,
		Peers: &w.peers.fanout, Listing: &w.peers.listing, Census: &w.peers.census, Checks: w.checks,
		Load: func() fleet.Load {
			load := fleet.Load{
				Time: time.Now().UnixMilli(), StartedAt: startedAt, Accepted: w.intake.service.Accepted(), Backlog: w.jobs.queue.Stats().Backlog,
				Routes: fleet.LocalBackends(w.via.Load().Stats("")), Peers: fleet.PeerRegions(w.peers.regions, w.deps.Registry),
			}
			if sockets := w.features.Health().WebSocket; sockets != nil {
				load.WebSockets = sockets.ActiveUpstreams // Clients would count a bridged session at two nodes
			}
			return load
		},
	}
	if w.storage.replicator != nil {
		service.Copies = w.storage.replicator.Group().CopiesOf
	}
	if w.storage.holders != nil {
		service.TakeOverBeforeForget = w.storage.holders.TakeOverBeforeForget
	}
	metrics := fleet.NewMetrics(service)
	w.register(feature{Name: "fleet", Routes: service.Routes(), Run: metrics.Run, Close: peers.Close})
	return w.deps.Registry.Register(metrics)
}

// checks returns this node's part of GET /fleet/health.
func (w *reportWiring) checks(ctx context.Context) diagnosis.Checks {
	self := w.peers.census.Self()
	cutOff := slices.Concat(w.transport.reach.CutOffAddresses(), w.transport.regionReach.CutOffAddresses())
	slices.Sort(cutOff)
	c := diagnosis.Checks{
		Version: version.String(), Region: self.Region, Jobs: self.Jobs, Drained: w.peers.inDrainedRegion(), Census: w.peers.census.Entries(),
		Valkey: fleet.CheckValkey(ctx, w.valkeyServers()), CutOff: slices.Compact(cutOff), Setting: "AQUIFER_REGIONS",
	}
	if err := w.features.Ready(); err != nil {
		c.NotReady = err.Error()
		if f, ok := errors.AsType[*fault.Error](err); ok {
			c.NotReady = f.Detail
		}
	}
	if w.peers.cluster != nil {
		c.Members, c.Vanished, c.Differing = w.peers.cluster.PeerIDs(), w.peers.cluster.Vanished(), w.reloads.drift.Load().Differing()
	}
	if w.peers.regions != nil {
		c.DiscoveryError, c.Digests = w.peers.regions.Status().DiscoveryError, w.reloads.regionDigests()
		if provider := w.cfg.Regions.provider(); provider == regionsFlyDNS || provider == regionsFlyMachines {
			c.Setting = "AQUIFER_FLY_REGIONS"
		}
	}
	c.DownHosts = w.jobs.targets.DownHosts(self.ID)
	for i, h := range c.DownHosts {
		c.DownHosts[i].Routes = w.currentRoutes().NamesAt(h.Host)
		c.DownHosts[i].Local = !w.limits.pauses.Alone() && !w.limits.pauses.Shares(h.Host)
	}
	for _, route := range w.via.Load().Down() {
		if !w.limits.policy.Paused(route.Host()) {
			c.DownRoutes = append(c.DownRoutes, route.Name)
		}
	}
	c.Routes = traffic.Brief(w.traffic())
	if r := w.features.Health().Replication; r != nil {
		c.Copies = &fleetwire.Copies{State: r.State, Holder: r.Holder, JobsWithoutCopy: r.JobsWithoutCopy}
	}
	c.HeldJobs = w.peers.heldJobs()
	c.Conditions = w.conditions(ctx)
	c.FleetName = w.cfg.Valkey.FleetName
	c.Tokens = new(w.cfg.Auth.enabled())
	c.StoreFull = w.storage.overLimit()
	for _, f := range w.features {
		if f.Diagnose != nil {
			f.Diagnose(&c.Findings)
		}
	}
	return c
}

// conditions returns the node's undelivered webhooks, pauses and overrides.
func (w *reportWiring) conditions(ctx context.Context) (all []diagnosis.Condition) {
	for _, e := range w.jobs.undelivered.Latest(ctx, w.storage.store.Get) {
		all = append(all, diagnosis.Condition{Kind: string(e.State), Name: e.Receiver, At: e.At})
	}
	for _, o := range w.limits.pauses.InEffect(w.limits.policy.Overrides()) {
		c := diagnosis.Condition{Kind: o.Kind, Name: o.Name, Limits: o.Limits, Reach: o.Reach, Scope: o.Scope, At: o.At}
		if o.Pool != "" {
			c.Route = w.currentRoutes().NameOfPool(o.Pool)
		} else if o.Kind == "paused" {
			table := w.currentRoutes()
			runsElsewhere := func(route string) bool { return w.via.Load().RemoteOwner(table[route]) != "" }
			c.HostRoutes = strings.Join(slices.DeleteFunc(table.NamesAt(o.Name), runsElsewhere), " ")
			for _, t := range w.jobs.targets.Target(o.Name) {
				c.Jobs += t.Backlog
			}
		}
		all = append(all, c)
	}
	return all
}

func (w *reportWiring) valkeyServers() (servers []fleet.Valkey) {
	for _, address := range slices.Sorted(maps.Keys(w.valkeyPrefixes())) {
		s := fleet.Valkey{Target: w.valkeyTarget(address)}
		if w.storage.valkey != nil && address == w.cfg.Valkey.URL {
			s.Replication = w.storage.replicator.Status().State
		}
		servers = append(servers, s)
	}
	return servers
}

// valkeyPrefixes maps the URL of each Valkey that the node uses to the prefixes of its keys there.
func (w *reportWiring) valkeyPrefixes() map[string][]string {
	byURL, prefixes := make(map[string][]string), w.cfg.keyPrefixes()
	add := func(used bool, url, prefix string) {
		if used {
			byURL[url] = append(byURL[url], prefix)
		}
	}
	url, c := w.cfg.Valkey.URL, w.cfg.Cluster
	if w.storage.valkey != nil {
		byURL[url] = []string{w.storage.valkey.Prefix()}
	}
	add(w.cfg.claimsKeys(), url, prefixes.idempotency)
	add(w.cfg.Remote.ResultEnabled, url, prefixes.results)
	add(w.cfg.transcriptsInValkey(), url, prefixes.transcripts)
	membership := strings.TrimSuffix(prefixes.cluster, ":") + ":{" + w.cfg.Valkey.HashTag + "}"
	add(c.Enabled && c.Provider == providerValkey, c.ValkeyURL, membership)
	return byURL
}

// addRosters registers the search for another fleet at each Valkey that the node uses.
func (w *reportWiring) addRosters() {
	secrets := func() []string { return slices.Concat(*w.reloads.peerSecrets.Load(), w.cfg.Replication.Keys) }
	for url, prefixes := range w.valkeyPrefixes() {
		r := &fleet.Roster{
			Target: w.valkeyTarget(url), Key: w.cfg.keyPrefixes().roster + "roster", Secrets: secrets, Logger: w.deps.Logger,
			Self: fleet.RosterEntry{Node: w.cfg.memberID(), Address: w.cfg.Cluster.self().Address, Prefixes: prefixes},
		}
		w.register(feature{Name: "roster in Valkey", Run: r.Run, Diagnose: r.Diagnose})
	}
}
