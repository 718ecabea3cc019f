package node

import (
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/registry"
)

// controlPlaneParts holds what reports to a control plane. See docs/operate/control-plane.md.
type controlPlaneParts struct {
	registration *registry.Registration // nil without a control plane
	drainState   func() string          // nil without drain mode
}

type controlPlaneWiring struct {
	*env
	*controlPlaneParts
	storage   *storageParts
	transport *transportParts
	telemetry *telemetryParts
	backlog   func() int
	port      string // the API port to advertise
}

func (w *controlPlaneWiring) build(context.Context) error {
	if err := w.addRegistry(); err != nil {
		return err
	}
	return w.addDrainMode()
}

// addRegistry registers the heartbeats to a control plane, if one is configured.
// A failed heartbeat does not stop the node. The heartbeats continue during the shutdown, until the node deregisters.
func (w *controlPlaneWiring) addRegistry() error {
	c := w.cfg.Registry
	if c.URL == "" {
		return nil
	}
	report := c.report()
	report.NodeID, report.Region, report.Version = w.cfg.memberID(), cmp.Or(w.cfg.Regions.Self, w.cfg.Cluster.Region), version.String()
	pings := &signing.Pings{Signer: w.transport.signer}
	registration, err := registry.New(registry.Config{
		URL: c.URL, Port: w.port, Interval: c.Interval(), Withdrawal: min(registry.DefaultWithdrawal, w.cfg.ShutdownTimeout()/2),
		Report:    func() registry.Report { return w.report(report) },
		Ready:     w.features.Ready,
		Transport: pings, Sealer: pings, Logger: w.deps.Logger, Registerer: w.deps.Registry,
	})
	if err != nil {
		return err
	}
	w.registration = registration
	ctx, deregister := context.WithCancel(context.Background())
	done := make(chan error, 1)
	w.register(feature{
		Name:    "registration",
		Serving: func() { go func() { done <- registration.Run(ctx) }() },
		Drain:   func(context.Context) func() { registration.Drain(); return nil },
		Stop:    func(time.Time) error { deregister(); return <-done },
		Close:   deregister,
	})
	return nil
}

// report completes the optional fields of a ping.
func (w *controlPlaneWiring) report(r registry.Report) registry.Report {
	r.Load = w.telemetry.load.Load()
	if w.drainState != nil {
		r.DrainState = w.drainState()
	}
	return r
}

// pingNow sends the next ping without waiting for its interval, if the node has a control plane.
func (w *controlPlaneWiring) pingNow() {
	if w.registration != nil {
		w.registration.Refresh()
	}
}

// addDrainMode registers drain mode, if it is enabled. Drain mode reports finished jobs to a sink and clears an idle node
// for its next tenant.
func (w *controlPlaneWiring) addDrainMode() error {
	c := w.cfg.Drain
	if !c.Enabled {
		return nil
	}
	cfg := drain.Config{
		Ledger: w.storage.store, Unfinished: w.backlog, Released: w.pingNow, Assigned: w.pingNow,
		Quiet: w.cfg.Pacing.Idle(), Timer: seconds(c.TimerSeconds), BatchInterval: c.interval(), BatchMaxEvents: c.BatchMaxEvents,
		Sink: c.Sink, WebhookURL: c.WebhookURL, Send: w.transport.signer.Poster(outbound.Transport{Client: w.transport.egress}),
		Logger: w.deps.Logger, Registerer: w.deps.Registry,
	}
	if c.toValkey() {
		cfg.Keys = w.storage.shared.Region
		if w.cfg.Remote.ResultEnabled {
			cfg.Results = w.storage.shared.SaveResults
		}
	}
	d, err := drain.New(cfg)
	if err != nil {
		return err
	}
	w.drainState = func() string { return string(d.View().State) }
	w.register(feature{
		Name:   "drain mode",
		Health: func(h *api.Health) { h.Drain = d.View() },
		Run:    d.Run,
		Stop: func(deadline time.Time) error {
			// The final flush leaves half of the time to the features that stop after it.
			ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), lifecycle.MaxPhaseTime)/2)
			defer cancel()
			if err := d.Flush(ctx); err != nil {
				w.deps.Logger.Warn("could not flush the whole ledger; the next process sends the rest", "error", err)
			}
			return nil
		},
	})
	return nil
}
