package node

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/jobmetrics"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// telemetryParts holds what counts and traces the node's work.
type telemetryParts struct {
	tracer  *tracing.Tracer // nil without tracing
	ledger  *usage.Ledger
	calls   *calls.Recorder
	metrics *jobmetrics.Recorder
	load    *load.Reporter
}

func (p *telemetryParts) saveUsage(ctx context.Context) {
	p.ledger.SaveBy(ctx, time.Now().Add(flushTime))
}

// traceRoutes adds a server span to the routes that create or change jobs.
func (p *telemetryParts) traceRoutes(table []mux.Route) {
	if p.tracer == nil {
		return
	}
	for i, r := range table {
		s := r.Pattern
		if strings.HasPrefix(s, "POST /jobs") || strings.HasPrefix(s, "POST /internal/jobs/") || s == "POST /proxy" || s == routing.Prefix {
			table[i].Handler = p.tracer.Handler(s, r.Handler)
		}
	}
}

// withLoadHeaders adds the node's load to every response but that of GET /ready?for=sites, because measuring it can block on the disk.
// A peer gets none either: it may relay the response to a visitor at a route's port.
func (p *telemetryParts) withLoadHeaders(next http.Handler) http.Handler {
	reporting := p.load.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fromPeer := r.Header["X-Aquifer-Peer"] != nil || strings.HasPrefix(r.URL.Path, hop.Prefix)
		if fromPeer || r.URL.Path == "/ready" && r.URL.Query().Get("for") == "sites" {
			next.ServeHTTP(w, r)
			return
		}
		reporting.ServeHTTP(w, r)
	})
}

type telemetryWiring struct {
	*env
	*telemetryParts
	storage *storageParts
	// Built later.
	peers *peerParts
}

func (w *telemetryWiring) build(ctx context.Context) (err error) {
	if w.ledger, err = usage.Open(ctx, w.storage.pairs, w.deps.Logger, time.Now()); err != nil {
		return fmt.Errorf("read usage: %w", err)
	}
	w.ledger.Days, w.ledger.HasLimit = w.cfg.UsageDays, w.hasLimit
	w.register(feature{
		Name: "usage", Run: w.ledger.Run,
		Stop: func(deadline time.Time) error {
			w.ledger.SaveBy(context.Background(), flushDeadline(deadline))
			return nil
		},
	})
	if w.storage.valkey != nil {
		w.addUsageCopies()
	}
	w.calls = w.newCallRecorder()
	w.metrics = jobmetrics.New(w.deps.Registry, w.cfg.Pacing.TenantLabels)
	w.load = load.NewReporter(w.features.Measure)
	promauto.With(w.deps.Registry).NewGaugeVec(prometheus.GaugeOpts{
		Name: "aquifer_node_info", Help: "Always 1. The label holds the node's ID.",
	}, []string{"node_id"}).WithLabelValues(strings.ToValidUTF8(w.cfg.NodeID, "\uFFFD")).Set(1)
	return nil
}

// hasLimit reports whether a route names a user, or a call's tokens count against a daily limit. Other calls under the entry for every
// user do not qualify, because a client may make up any number of user IDs for them.
func (w *telemetryWiring) hasLimit(key usage.Key, usesTokens bool) bool {
	route := w.currentRoutes()[key.Route]
	if route == nil {
		return false
	}
	_, named := route.Users[key.User]
	return named || usesTokens && route.LimitsOf(key.User).TokensPerDay > 0
}

func (w *telemetryWiring) newCallRecorder() *calls.Recorder {
	c := calls.Config{Ledger: w.ledger, ModelOf: routing.ModelOf, Draining: w.draining.Load, Registerer: w.deps.Registry}
	c.AsCall = func(j *job.Job) *job.Job { return w.via.Load().AsCall(j) }
	if w.cfg.LogCalls {
		c.Log = w.deps.Logger
	}
	return calls.New(c)
}

func (w *telemetryWiring) addUsageCopies() {
	w.register(feature{
		Name: "usage key rotation",
		Run:  func(ctx context.Context) error { w.ledger.KeepEncrypted(ctx, w.storage.valkey); return nil },
	})
	w.register(feature{
		Name: "usage copies",
		Run: func(ctx context.Context) error {
			w.ledger.KeepCopies(ctx, w.storage.valkey, w.hasRoutes)
			return nil
		},
		Stop: flushOnStop(func(ctx context.Context) {
			if w.hasRoutes() {
				_ = w.ledger.CompareCopies(ctx, w.storage.valkey, time.Now()) // replication reports an outage of Valkey
			}
		}),
	})
}

// connect registers GET /usage, and the exchange of usage with the other members and regions.
func (w *telemetryWiring) connect(context.Context) error {
	reporter := &usage.Reporter{Ledger: w.ledger}
	routes := []mux.Route{{Pattern: "GET /usage", Access: mux.API, User: mux.UserParam, AdminIf: mux.ListsAllUsers, Handler: reporter}}
	if w.peers.cluster != nil || w.peers.regions != nil {
		reporter.Syncer = usage.NewSyncer(w.ledger, w.peers.otherMembers(), w.hasRoutes)
		reporter.Regions = usage.NewRegionSyncer(w.ledger, w.peers.otherRegions(), w.hasRoutes)
		routes = append(routes, peerRoute(usage.PeerPath, reporter.Syncer)...)
		w.register(feature{Name: "usage of regions", Run: reporter.Regions.Run, Stop: flushOnStop(reporter.Regions.Flush)})
		w.register(feature{Name: "usage of members", Run: reporter.Syncer.Run, Stop: flushOnStop(reporter.Syncer.Flush)})
	}
	w.register(feature{
		Name: "usage report", Routes: routes,
		Configure: func(c *api.Config) { c.Timeline.Usage = reporter.ReportOn },
	})
	return nil
}

// traceFlushTime is the longest that a shutdown waits for the collector.
const traceFlushTime = 2 * time.Second

// addTracing registers the export of traces, if it is enabled.
func (w *telemetryWiring) addTracing(context.Context) error {
	if !w.cfg.Tracing.enabled() {
		return nil
	}
	// A collector is usually at a private address, which AQUIFER_EGRESS may forbid to jobs.
	collector, err := w.newInternalClient(w.cfg.EgressAllow...)
	if err != nil {
		return err
	}
	c := w.cfg.Tracing.parse(w.cfg.NodeID, new(settings.Report)) // New has validated the settings
	c.Transport, c.Logger = outbound.Transport{Client: collector}, w.deps.Logger
	w.tracer = tracing.Start(c)
	w.register(feature{
		Name:  "tracing",
		Stop:  func(deadline time.Time) error { w.tracer.Stop(min(time.Until(deadline), traceFlushTime)); return nil },
		Close: func() { w.tracer.Stop(0); collector.Close() },
	})
	return nil
}
