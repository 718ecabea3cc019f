package node

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/registry"
)

// addRegistry registers the heartbeats to a control plane, if one is configured. They advertise port as the API port.
// A failed heartbeat does not stop the node. The heartbeats continue during the shutdown, until the node deregisters.
func (n *Node) addRegistry(p *parts, port string) error {
	c := n.cfg.Registry
	if c.URL == "" {
		return nil
	}
	report := c.report()
	report.NodeID, report.Region, report.Version = n.cfg.memberID(), cmp.Or(n.cfg.Regions.Self, n.cfg.Cluster.Region), version.String()
	pings := &signing.Pings{Signer: p.signer}
	registration, err := registry.New(registry.Config{
		URL: c.URL, Port: port, Interval: c.Interval(), Withdrawal: min(registry.DefaultWithdrawal, n.cfg.ShutdownTimeout()/2),
		Report:    func() registry.Report { return p.report(report) },
		Ready:     p.ready,
		Transport: pings, Sealer: pings, Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	if err != nil {
		return err
	}
	p.registration = registration
	ctx, deregister := context.WithCancel(context.Background())
	done := make(chan error, 1)
	p.register(feature{
		name:    "registration",
		serving: func() { go func() { done <- registration.Run(ctx) }() },
		drain:   func(context.Context) func() { registration.Drain(); return nil },
		stop:    func(time.Time) error { deregister(); return <-done },
		close:   deregister,
	})
	return nil
}

// report returns the fields of a ping that come from the settings.
func (r RegistryConfig) report() registry.Report {
	report := registry.Report{ReservedFor: r.ReservedFor, Role: strings.ToLower(r.Role)}
	for pool := range strings.SplitSeq(r.Pools, ",") {
		if pool = strings.TrimSpace(pool); pool != "" {
			report.Pools = append(report.Pools, pool)
		}
	}
	return report
}

// warnOfOverriddenPlacement reports the placement settings that a cluster defeats.
func (c *Config) warnOfOverriddenPlacement(r *settings.Report) {
	if !c.Cluster.Enabled || c.Registry.URL == "" {
		return
	}
	warn := func(name, value string) {
		if value != "" {
			r.Warnf(name, "the cluster ignores it and forwards any job to any member; unset AQUIFER_CLUSTER_ENABLED to keep the control plane's placement")
		}
	}
	warn("AQUIFER_REGISTRY_RESERVED_FOR", c.Registry.ReservedFor)
	warn("AQUIFER_REGISTRY_ROLE", c.Registry.Role)
	warn("AQUIFER_REGISTRY_POOLS", c.Registry.Pools)
}

// report completes the optional fields of a ping.
func (p *parts) report(r registry.Report) registry.Report {
	r.Load = p.load.Load()
	for _, f := range p.features {
		if f.ping != nil {
			f.ping(&r)
		}
	}
	return r
}

// pingNow sends the next ping without waiting for its interval, if the node has a control plane.
func (p *parts) pingNow() {
	if p.registration != nil {
		p.registration.Refresh()
	}
}

// measure returns the readings behind the load headers and the load in a ping.
func (p *parts) measure() load.Readings {
	v := p.gate.View()
	r := load.Readings{
		Memory:  load.Usage{Used: (v.MemoryMB + v.MemoryReservedMB) * admit.MB, Limit: v.MemoryLimitMB * admit.MB},
		Store:   load.Usage{Used: v.DBBytes, Limit: v.DBMaxBytes},
		Backlog: load.FullestTarget(p.jobs, p.admission.MaxPending),
		Users:   load.Users(p.jobs, p.webhooks),
	}
	for _, f := range p.features {
		if f.measure != nil {
			f.measure(&r)
		}
	}
	return r
}

// addDrainMode registers drain mode, if it is enabled. Drain mode reports finished jobs to a sink and clears an idle node
// for its next tenant. See docs/operate/control-plane.md.
func (n *Node) addDrainMode(p *parts) error {
	c := n.cfg.Drain
	if !c.Enabled {
		return nil
	}
	cfg := drain.Config{
		Ledger: p.store, Unfinished: p.backlog, Released: p.pingNow, Assigned: p.pingNow,
		Quiet: n.cfg.Pacing.Idle(), Timer: seconds(c.TimerSeconds), BatchInterval: c.interval(), BatchMaxEvents: c.BatchMaxEvents,
		Sink: c.Sink, WebhookURL: c.WebhookURL, Send: p.signer.Poster(outbound.Transport{Client: p.egress}),
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	}
	if c.toValkey() {
		cfg.Keys = p.shared.Region
		if n.cfg.Remote.ResultEnabled {
			cfg.Results = p.shared.SaveResults
		}
	}
	d, err := drain.New(cfg)
	if err != nil {
		return err
	}
	p.register(feature{
		name:   "drain mode",
		health: func(h *api.Health) { h.Drain = d.View() },
		ping:   func(r *registry.Report) { r.DrainState = string(d.View().State) },
		run:    d.Run,
		stop: func(deadline time.Time) error {
			// The final flush leaves half of the time to the features that stop after it.
			ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), maxPhaseTime)/2)
			defer cancel()
			if err := d.Flush(ctx); err != nil {
				n.deps.Logger.Warn("could not flush the whole ledger; the next process sends the rest", "error", err)
			}
			return nil
		},
	})
	return nil
}
