package node

import (
	"net/http"
	"net/http/pprof"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/inbound"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/batchapi"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/openapi"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/proxy"
)

// addServer builds the API server on top of the pipeline and the registered features.
func (n *Node) addServer(p *parts) error {
	in := n.newIntake(p, n.addInboundPacing(p))
	direct := n.newProxy(p, in)
	n.addRoutes(p, in)
	n.addBatches(p)
	n.addConsole(p, in)
	if err := n.addFleet(p, in); err != nil {
		return err
	}
	c := api.Config{
		Intake: in, Proxy: direct, Internal: n.allowsPeerFields, Jobs: p.records, Hub: p.hub, Cancel: p.canceller.Cancel,
		Results: idempotency.NewReader(p.store, p.shared, n.cfg.Remote.ResultMaxBytes), Targets: p.targets, Standing: p.targets.QueuePosition,
		Draining: n.draining.Load, Ready: p.ready, ReadyForSites: p.readyForSites,
		Health: p.health, RetryAfter: p.gate.RetryAfter, Live: p.liveProgress, Webhooks: p.newWebhookControl(in),
		Batches: &batchapi.API{Service: p.batches, TempDir: n.tempDir(), Memory: p.gate},
		Metrics: promhttp.HandlerFor(n.deps.Registry, promhttp.HandlerOpts{}),
		Rules:   n.cfg.jobRules(), MaxBodyBytes: n.cfg.MaxBodyBytes, Memory: p.gate, StreamLife: n.cfg.StreamMax(),
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	}
	for _, f := range p.features {
		if f.configure != nil {
			f.configure(&c)
		}
	}
	n.routes = append(api.Routes(c), openapi.Route())
	for _, f := range p.features {
		n.routes = append(n.routes, f.routes...)
	}
	n.conns.LimitRoutes(n.routes)
	p.traceRoutes(n.routes)
	guard, err := n.newTokenGuard()
	if err != nil {
		return err
	}
	guarded := guard.Protect(n.routes)
	sameSite := mux.New(n.cfg.crossSiteGuard().Protect(guarded))
	handler := sameSite
	for _, f := range slices.Backward(p.features) {
		if f.wrap != nil {
			handler = f.wrap(handler)
		}
	}
	p.server = api.NewServer(p.withLoadHeaders(handler), n.deps.Logger)
	n.addPorts(p, guarded, sameSite)
	return n.addReloadMetrics()
}

// withLoadHeaders adds the node's load to every response but that of GET /ready?for=sites, because measuring it can block on the disk.
func (p *parts) withLoadHeaders(next http.Handler) http.Handler {
	reporting := p.load.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ready" && r.URL.Query().Get("for") == "sites" {
			next.ServeHTTP(w, r)
			return
		}
		reporting.ServeHTTP(w, r)
	})
}

// newTokenGuard reads the tokens and returns the check that uses them, and later those of each reload.
func (n *Node) newTokenGuard() (*auth.Guard, error) {
	c := auth.Config{FromPeer: membership.FromPeer, Routes: n.via.Load().Routes, Registerer: n.deps.Registry}
	if n.cfg.Auth.enabled() {
		c.Tokens = n.tokens.Load
	}
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	_, err := n.loadTokens() // FromEnv has returned the warnings
	return auth.New(c), err
}

// addInboundPacing registers the meter that advertises a submission rate to clients. It returns nil if the feature is off.
func (n *Node) addInboundPacing(p *parts) *inbound.Meter {
	c := n.cfg.Inbound
	if !c.Enabled {
		return nil
	}
	meter := inbound.NewMeter(
		inbound.Config{BenchmarkRPS: float64(c.BenchmarkRPS), StartPercent: float64(c.StartPercent)},
		func() int { return p.jobs.Stats().Waiting })
	meter.Register(n.deps.Registry)
	p.register(feature{
		name:      "inbound pacing",
		configure: func(c *api.Config) { c.Advertise = meter.Advertise },
		health:    func(h *api.Health) { h.Inbound = new(api.Inbound(meter.View())) },
		run:       meter.Run,
	})
	return meter
}

// newIntake returns the part that turns requests into jobs. meter may be nil.
func (n *Node) newIntake(p *parts, meter *inbound.Meter) *intake.Intake {
	c := intake.Config{
		Store: p.store, Calls: p.jobs, Deliveries: p.webhooks, Admission: p.admission, Draining: n.draining.Load, Wake: p.scheduler.Wake,
		Delayer: p.delayer, Delayed: p.delayed, Record: p.store.Record, FindOnPeers: n.addKeyLookup(p), AdmitAttached: p.gate.AdmitAttached,
		QueuedTTL: n.cfg.QueuedTTL(), Strict: n.cfg.IdempotencyStrict, IDs: job.IDs{Tag: n.cfg.nodeTag(), Rand: n.deps.Rand},
		// The target's header decides whether tenants share one queue. Without it the setting decides, and a client can opt out.
		Shared: func(target string, isolate bool) bool {
			if perTenant, ok := p.jobs.AccountQueue(target); ok {
				return !perTenant
			}
			return n.cfg.Pacing.AccountQueue == "off" && !isolate
		},
	}
	if n.cfg.claimsKeys() {
		c.Region = idempotency.Claims{Shared: p.shared, DirectTimeout: n.cfg.Proxy.DirectTimeout()}
	}
	if p.replicator != nil {
		c.Copies = p.replicator
	}
	if p.order != nil {
		c.ReserveOrder = p.order.Reserve
	}
	c.Check, c.AdmitWeb, c.FindWeb = p.checkRequest, p.gate.AdmitWeb, p.records.Lookup
	if p.tracer != nil {
		c.Trace = tracing.Capture
	}
	if meter != nil {
		c.Inserted = meter.Inserted
	}
	if o := n.observer(); o != nil {
		c.Queued = o.queued
	}
	if p.failover != nil {
		p.failover.ExtendIntake(&c)
	}
	return intake.New(c)
}

// newProxy returns the part behind POST /proxy. Direct attempts share their context and their memory budget with queued
// attempts.
func (n *Node) newProxy(p *parts, in *intake.Intake) *proxy.Proxy {
	return proxy.New(proxy.Config{
		Intake: in, Worker: p.jobRunner.Worker, Hub: p.hub, Attempts: p.attempts, Room: p.jobRunner.Memory, Load: p.admission.Load,
		Rerouting: p.jobs.Rerouting, Keep: in.Keep, Clients: p.clients, Registerer: n.deps.Registry,
	})
}

// allowsPeerFields reports whether a request may carry the fields that only nodes send. Without a peer secret every request may.
func (n *Node) allowsPeerFields(r *http.Request) bool {
	hasPeers := n.cfg.Cluster.Enabled || n.cfg.Regions.enabled()
	return !hasPeers || len(n.cfg.Cluster.PeerSecret) == 0 || membership.FromPeer(r)
}

// ready backs GET /ready. A temporary admission limit does not make the node unready, because each rejection already
// carries a Retry-After.
func (p *parts) ready() error {
	if p.gate.Stalled() {
		return fault.New(fault.Unavailable, "the disk has stalled")
	}
	if storeFull(p.local) || p.gate.DiskIsFull() {
		return fault.New(fault.Unavailable, "the disk is full")
	}
	if err := p.readyForSites(); err != nil || p.cluster == nil {
		return err
	}
	return p.cluster.Ready()
}

// readyForSites backs GET /ready?for=sites.
func (p *parts) readyForSites() error {
	for _, f := range p.features {
		if f.ready == nil {
			continue
		}
		if err := f.ready(); err != nil {
			return err
		}
	}
	return nil
}

// health backs GET /health.
func (p *parts) health() api.Health {
	v, stats := p.gate.View(), p.jobs.Stats()
	h := api.Health{
		Admission: api.Admission{Enabled: true, Readings: &api.Readings{
			MemoryMB: v.MemoryMB, MemoryReservedMB: v.MemoryReservedMB, MemoryLimitMB: v.MemoryLimitMB,
			DBBytes: v.DBBytes, DBMaxBytes: v.DBMaxBytes, MaxBodyBytes: v.MaxBodyBytes,
			RetryAfterSeconds: v.RetryAfterSeconds, SyncLagMS: v.SyncLagMS,
		}},
		Queues: api.Queues{Active: stats.Lanes, Backlog: int64(stats.Backlog), AdmissionPressure: p.admission.Pressure()},
	}
	for _, f := range p.features {
		if f.health != nil {
			f.health(&h)
		}
	}
	return h
}

// newDebugServer returns the pprof server. It has a separate port, so that it is never exposed by accident.
func newDebugServer() *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
}
