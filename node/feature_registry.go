package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/load"
	"github.com/aquifer-fleet/aquifer/registry"
)

// addRegistry registers the heartbeats to a control plane, if one is configured. They advertise port as the API port.
// A failed heartbeat does not stop the node. The heartbeats continue during the shutdown, until the node deregisters.
func (n *Node) addRegistry(p *parts, port string) error {
	c := n.cfg.Registry
	if c.URL == "" {
		return nil
	}
	pings := signing.Pings{Signer: p.signer}
	registration, err := registry.New(registry.Config{
		URL: c.URL, Port: port, Interval: c.Interval(), Withdrawal: min(registry.DefaultWithdrawal, n.cfg.ShutdownTimeout()/2),
		Report:    func() registry.Report { return p.report(c.report()) },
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
