package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpserver"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/adapterhost"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/api/openapi"
	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// apiParts holds the server of the API port and of the routes' ports.
type apiParts struct {
	server *http.Server
	routes []mux.Route
	// debugRoutes are those of the debug port.
	debugRoutes []mux.Route
	// adapterEnded receives a value when the Run of an adapter has returned. It is nil without adapters.
	adapterEnded chan struct{}
}

type apiWiring struct {
	*env
	*apiParts
	storage   *storageParts
	transport *transportParts
	telemetry *telemetryParts
	models    *modelParts
	jobs      *jobParts
	reloads   *reloader
	embedded  http.Handler
	ports     *ports.Set
}

// build creates the API server on top of the pipeline and the registered features.
func (w *apiWiring) build(context.Context) error {
	w.addReload()
	if err := w.addAdapters(); err != nil {
		return err
	}
	c := api.Config{
		Internal: w.allowsPeerFields, Jobs: w.jobs.records, Hub: w.jobs.hub, Watch: &w.jobs.watch, Cancel: w.jobs.canceller.Cancel,
		Results: idempotency.NewReader(w.storage.store, w.storage.shared, w.cfg.Remote.ResultMaxBytes), Targets: w.jobs.targets,
		Standing: w.jobs.targets.QueuePosition, Draining: w.draining.Load, Ready: w.features.Ready, ReadyForSites: w.features.ReadyForSites,
		Health: w.features.Health, RetryAfter: w.storage.gate.RetryAfter, Live: w.jobs.liveProgress, Delivery: w.storage.recovery.Delivery,
		Metrics: promhttp.HandlerFor(w.deps.Registry, promhttp.HandlerOpts{}),
		Rules:   w.cfg.jobRules(), MaxBodyBytes: w.cfg.MaxBodyBytes, Memory: w.storage.gate, StreamLife: w.cfg.StreamMax(),
		Logger: w.deps.Logger, Registerer: w.deps.Registry, KeyedResultBytes: w.cfg.keyedResultBytes(),
		ResultBodies: w.storage.results,
	}
	if local, ok := w.storage.local.(store.Deleter); ok {
		c.Delete = jobDeleter{local, w.storage, w.jobs}.delete
	}
	if w.storage.keptKeys != nil {
		c.KeptKeys = syncedKeys{w.storage.keptKeys, w.storage.local}
	}
	if w.storage.replicator != nil {
		c.AbsentWithCopies = w.storage.replicator.Group().Absent
	}
	for _, f := range w.features {
		if f.Configure != nil {
			f.Configure(&c)
		}
	}
	if c.Via != nil {
		c.DeleteAnswers = func(deleted map[job.ID]bool) { c.Via.Answers().Delete(deleted) }
	}
	w.register(feature{Name: "stored operations", Run: func(ctx context.Context) error {
		changes := fleetjobs.Changes{Deps: c.Deps}
		changes.Deps.Cancel = w.jobs.canceller.Cancel // not its duplicate on another node, which may be a later job
		return c.Operations.Run(ctx, changes)
	}})
	w.routes = append(api.Routes(c), openapi.Route())
	for _, f := range w.features {
		w.routes = append(w.routes, f.Routes...)
	}
	w.conns.LimitRoutes(w.routes)
	w.telemetry.traceRoutes(w.routes)
	guard, err := w.newTokenGuard()
	if err != nil {
		return err
	}
	w.debugRoutes = guard.ProtectDebug(lifecycle.DebugRoutes())
	guarded := guard.Protect(w.routes)
	sameSite := mux.New(w.cfg.crossSiteGuard().Protect(guarded))
	handler := sameSite
	for _, f := range slices.Backward(w.features) {
		if f.Wrap != nil {
			handler = f.Wrap(handler)
		}
	}
	w.server = httpserver.NewServer(w.telemetry.withLoadHeaders(handler), w.deps.Logger)
	w.addPorts(guarded, sameSite)
	return w.reloads.addReloadMetrics()
}

// newTokenGuard reads the tokens and returns the check that uses them, and later those of each reload.
func (w *apiWiring) newTokenGuard() (*auth.Guard, error) {
	c := auth.Config{
		Networks: w.networks, FromPeer: membership.FromPeer, Routes: w.via.Load().Routes,
		Registerer: w.deps.Registry, Logger: w.deps.Logger,
	}
	if w.cfg.Auth.enabled() {
		c.Tokens = w.tokens.Load
	}
	if len(w.cfg.Cluster.PeerSecret) == 0 && (w.cfg.Cluster.Enabled || w.cfg.Regions.enabled()) {
		c.FromUnsignedPeer = func(r *http.Request) bool { return cluster.Forwarded(r.Context()) }
	}
	w.reloads.mu.Lock()
	defer w.reloads.mu.Unlock()
	_, err := w.reloads.loadTokens() // FromEnv has returned the warnings
	return auth.New(c), err
}

// allowsPeerFields reports whether a request may carry the fields that only nodes send. Without a peer secret, every request
// from a trusted network may.
func (w *apiWiring) allowsPeerFields(r *http.Request) bool {
	hasPeers := w.cfg.Cluster.Enabled || w.cfg.Regions.enabled()
	return !hasPeers || membership.FromPeer(r) || len(w.cfg.Cluster.PeerSecret) == 0 && w.networks.AdmitRequest(r)
}

// addPorts lets the server serve the ports of routes. guarded holds the API's routes behind the token check, and sameSite serves them
// behind the check of browser requests too.
func (w *apiWiring) addPorts(guarded []mux.Route, sameSite http.Handler) {
	w.server.BaseContext = ports.BaseContext
	// An answer's secret replaces the token, which a page does not have.
	needsToken := func(r mux.Route) bool { return !strings.Contains(r.Pattern, answers.PeerPrefix) }
	handler := &ports.Handler{
		Ports: w.ports, Routes: w.via.Load().Routes, Dialed: w.transport.egress.Dialed, Draining: w.draining.Load,
		API: w.server.Handler, Via: mux.New(guarded), SameSiteVia: sameSite,
		Answers: mux.New(slices.DeleteFunc(slices.Clone(w.routes), needsToken)),
	}
	if w.cfg.AccessLog {
		log := accesslog.Log{Handler: w.deps.Logger.Handler(), Routes: handler.Routes}
		handler.API, handler.Via, handler.SameSiteVia = log.Wrap(handler.API), log.Wrap(handler.Via), log.Wrap(handler.SameSiteVia)
	}
	w.server.Handler = handler
	connContext := w.server.ConnContext
	w.server.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return handler.ConnContext(connContext(ctx, c)) }
}

// addReload registers POST /reload, and the reloads that need no request.
func (w *apiWiring) addReload() {
	route := mux.Route{Pattern: "POST /reload", Access: mux.Admin, Handler: fleet.WithForce(w.reloads.serveReload)}
	w.register(feature{Name: "reload", Routes: []mux.Route{route}})
	if w.cfg.TLS.enabled() {
		w.register(feature{Name: "certificate", Run: w.reloads.watchCertificate})
	}
	if w.authorities.configured() {
		w.register(feature{Name: "authorities", Run: w.reloads.watchAuthorities})
	}
	if w.cfg.ConfigPath != "" {
		w.register(feature{Name: "pending reload", Run: w.reloads.applyPendingFiles})
	}
}

// addAdapters registers each adapter of Deps.Adapters as a feature.
func (w *apiWiring) addAdapters() error {
	if len(w.deps.Adapters) == 0 {
		return nil
	}
	api := adapterhost.Isolate(auth.Grant(w.embedded, mux.API))
	transport := adapterhost.Outbound{Transport: outbound.Transport{Client: w.transport.egress}, Confine: w.models.confine}
	outbox := adapterhost.Outbox{
		Store: w.storage.store, Delayer: w.jobs.delayer, Delayed: w.jobs.delayed,
		IDs: job.IDs{Tag: w.cfg.nodeTag(), Rand: w.deps.Rand}, Finish: finishWaiting(w.storage, w.transport, w.jobs),
	}
	w.adapterEnded = make(chan struct{}, len(w.deps.Adapters))
	for _, a := range w.deps.Adapters {
		inProcess, _ := client.New("http://localhost", client.InProcess(api)) // the URL is valid
		routes, err := adapterhost.Attach(a, adapter.Host{
			Client: inProcess, Outbound: transport, CheckCallback: adapterhost.CallbackCheck(w.cfg.jobRules(), w.transport.egress),
			Logger: w.deps.Logger, MaxBodyBytes: w.cfg.MaxBodyBytes, Memory: w.storage.gate, TokenRequired: w.cfg.Auth.enabled(),
			Outbox: outbox,
		})
		if err != nil {
			return err
		}
		w.register(feature{Name: a.Name(), Routes: routes, Run: func(ctx context.Context) error {
			defer func() { w.adapterEnded <- struct{}{} }()
			if err := a.Run(ctx); err != nil {
				return fmt.Errorf("adapter %s: %w", a.Name(), err)
			}
			return nil
		}})
	}
	return nil
}
