package node

import (
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/outbound"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
)

// traceFlushTime is the longest that a shutdown waits for the collector.
const traceFlushTime = 2 * time.Second

// addTracing registers the export of traces, if it is enabled.
func (n *Node) addTracing(p *parts) error {
	if !n.cfg.Tracing.enabled() {
		return nil
	}
	// A collector is usually at a private address, which AQUIFER_EGRESS may forbid to jobs.
	collector, err := egress.New(egress.Config{Dial: n.deps.Dial, Allow: n.cfg.EgressAllow})
	if err != nil {
		return err
	}
	c, _ := n.cfg.Tracing.parse(n.cfg.NodeID) // New has validated the settings
	c.Transport, c.Logger = outbound.Transport{Client: collector}, n.deps.Logger
	p.tracer = tracing.Start(c)
	p.register(feature{
		name:  "tracing",
		stop:  func(deadline time.Time) error { p.tracer.Stop(min(time.Until(deadline), traceFlushTime)); return nil },
		close: func() { p.tracer.Stop(0); collector.Close() },
	})
	return nil
}

// traceRoutes adds a server span to the routes that create or change jobs.
func (p *parts) traceRoutes(table []mux.Route) {
	if p.tracer == nil {
		return
	}
	for i, r := range table {
		if s := r.Pattern; strings.HasPrefix(s, "POST /jobs") || s == "POST "+api.DelayedPath || s == "POST /proxy" || s == routes.Prefix {
			table[i].Handler = p.tracer.Handler(s, r.Handler)
		}
	}
}

// traceForwards adds a client span to the requests that the node forwards to other members of its cluster.
func (p *parts) traceForwards() error {
	if p.tracer != nil && p.cluster != nil {
		p.cluster.WrapTransport(p.tracer.PeerTransport("forward"))
	}
	return nil
}
