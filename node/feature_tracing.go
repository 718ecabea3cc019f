package node

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

// traceFlushTime is the longest that a shutdown waits for the collector.
const traceFlushTime = 2 * time.Second

// addTracing registers the export of traces, if it is enabled.
func (n *Node) addTracing(p *parts) error {
	if !n.cfg.Tracing.enabled() {
		return nil
	}
	// A collector is usually at a private address, which AQUIFER_EGRESS may forbid to jobs.
	collector, err := egress.New(egress.Config{Dial: n.deps.Dial, LookupIP: n.followIP, Allow: n.cfg.EgressAllow})
	if err != nil {
		return err
	}
	c := n.cfg.Tracing.parse(n.cfg.NodeID, new(settings.Report)) // New has validated the settings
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
		s := strings.Replace(r.Pattern, api.HeadersPrefix, "", 1)
		if strings.HasPrefix(s, "POST /jobs") || strings.HasPrefix(s, "POST /internal/jobs/") || s == "POST /proxy" || s == routing.Prefix {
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

// requested reports whether the settings ask for traces, possibly in a form that the node does not support.
func (c TracingConfig) requested() bool {
	return cmp.Or(c.TracesEndpoint, c.Endpoint) != "" && !c.Disabled && !strings.EqualFold(c.Exporter, "none")
}

func (c TracingConfig) enabled() bool {
	name, _ := c.unsupported()
	return c.requested() && name == ""
}

// unsupported returns the variable that selects an unsupported exporter or protocol, or "". Neither prevents the start, because
// platforms set OTEL_ variables for all of their processes.
func (c TracingConfig) unsupported() (name, why string) {
	const only = "only %s is supported, got %q"
	if !slices.Contains(strings.Split(strings.ToLower(c.Exporter), ","), "otlp") {
		return "OTEL_TRACES_EXPORTER", fmt.Sprintf(only, "otlp", c.Exporter)
	}
	if name, protocol := specificOrGeneral("PROTOCOL", c.TracesProtocol, c.Protocol); !strings.EqualFold(protocol, "http/protobuf") {
		return name, fmt.Sprintf(only, "http/protobuf", protocol)
	}
	return "", ""
}

// specificOrGeneral returns the name and the value of the exporter's variable for traces, or else of its variable for all signals.
func specificOrGeneral(suffix, traces, general string) (name, value string) {
	if traces != "" {
		return "OTEL_EXPORTER_OTLP_TRACES_" + suffix, traces
	}
	return "OTEL_EXPORTER_OTLP_" + suffix, general
}

// parse converts the settings for package tracing, and reports the invalid ones.
func (c TracingConfig) parse(nodeID string, r *settings.Report) tracing.Config {
	name, endpoint := specificOrGeneral("ENDPOINT", c.TracesEndpoint, c.Endpoint)
	r.CheckURL(name, endpoint)
	if c.TracesEndpoint == "" {
		endpoint, _ = url.JoinPath(endpoint, "v1/traces") // an invalid URL has been reported
	}
	t := tracing.Config{URL: endpoint, Timeout: milliseconds(c.TimeoutMS), Delay: milliseconds(c.DelayMS), QueueSize: c.QueueSize}
	var err error
	name, headers := specificOrGeneral("HEADERS", c.TracesHeaders, c.Headers)
	t.Headers, err = tracing.ParsePairs(headers)
	r.AddError(name, err)
	if t.Sampler, err = tracing.ParseSampler(c.Sampler, c.SamplerArg); errors.Is(err, tracing.ErrRatio) {
		r.Reject("OTEL_TRACES_SAMPLER_ARG", err.Error(), c.SamplerArg)
	} else if err != nil {
		r.Reject("OTEL_TRACES_SAMPLER", err.Error(), c.Sampler)
	}
	if t.Resource, err = tracing.ParsePairs(c.ResourceAttributes); err != nil {
		r.AddError("OTEL_RESOURCE_ATTRIBUTES", err)
		return t
	}
	t.Resource["service.name"] = cmp.Or(c.ServiceName, t.Resource["service.name"], "aquifer")
	t.Resource["service.instance.id"] = cmp.Or(t.Resource["service.instance.id"], nodeID)
	return t
}
