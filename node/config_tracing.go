package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
)

// TracingConfig configures OpenTelemetry traces. Tracing is off unless Endpoint or TracesEndpoint is set.
type TracingConfig struct {
	Endpoint           string `section:"Tracing" env:"OTEL_EXPORTER_OTLP_ENDPOINT" unit:"URL" secret:"url" doc:"Base URL of an OTLP/HTTP collector, to which the node appends /v1/traces. Tracing is off unless an endpoint is set. See docs/operate/monitoring.md."`
	TracesEndpoint     string `env:"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" unit:"URL" secret:"url" doc:"Complete URL for traces. It replaces OTEL_EXPORTER_OTLP_ENDPOINT."`
	Headers            string `env:"OTEL_EXPORTER_OTLP_HEADERS" unit:"key=value pairs" secret:"true" doc:"Comma-separated headers for the collector, with percent-encoded values."`
	TracesHeaders      string `env:"OTEL_EXPORTER_OTLP_TRACES_HEADERS" unit:"key=value pairs" secret:"true" doc:"Replaces OTEL_EXPORTER_OTLP_HEADERS."`
	Protocol           string `env:"OTEL_EXPORTER_OTLP_PROTOCOL" envDefault:"http/protobuf" unit:"protocol" doc:"Only http/protobuf is supported. With another protocol, the node logs a warning and tracing is off."`
	TracesProtocol     string `env:"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL" unit:"protocol" doc:"Replaces OTEL_EXPORTER_OTLP_PROTOCOL."`
	TimeoutMS          int    `env:"OTEL_EXPORTER_OTLP_TIMEOUT" envDefault:"10000" unit:"ms" min:"0" max:"3600000" doc:"Time limit for the export of one batch of spans, including retries; 0 means no limit."`
	ServiceName        string `env:"OTEL_SERVICE_NAME" default:"aquifer" unit:"name" doc:"The service.name of the node's spans."`
	ResourceAttributes string `env:"OTEL_RESOURCE_ATTRIBUTES" unit:"key=value pairs" doc:"Comma-separated attributes that describe the node, with percent-encoded values."`
	Sampler            string `env:"OTEL_TRACES_SAMPLER" envDefault:"parentbased_always_on" unit:"name" doc:"always_on, always_off or traceidratio. With the prefix parentbased_, the sampler applies only to requests without a traceparent."`
	SamplerArg         string `env:"OTEL_TRACES_SAMPLER_ARG" envDefault:"1" unit:"0 to 1" doc:"Fraction of traces that traceidratio records."`
	DelayMS            int    `env:"OTEL_BSP_SCHEDULE_DELAY" envDefault:"1000" unit:"ms" min:"1" max:"3600000" doc:"Longest time between two exports. A crash loses the spans of this interval."`
	QueueSize          int    `env:"OTEL_BSP_MAX_QUEUE_SIZE" envDefault:"8192" unit:"spans" min:"1" max:"10000000" doc:"Number of spans that may wait for export. Further spans are dropped."`
	Exporter           string `env:"OTEL_TRACES_EXPORTER" envDefault:"otlp" unit:"otlp or none" doc:"none turns tracing off."`
	Disabled           bool   `env:"OTEL_SDK_DISABLED" envDefault:"false" doc:"Turns tracing off."`
}

// requested reports whether the settings ask for traces, possibly in a form that the node does not support.
func (c TracingConfig) requested() bool {
	return cmp.Or(c.TracesEndpoint, c.Endpoint) != "" && !c.Disabled && !strings.EqualFold(c.Exporter, "none")
}

func (c TracingConfig) enabled() bool { return c.requested() && len(c.warnings()) == 0 }

// warnings reports an unsupported exporter or protocol. Neither prevents the start, because platforms set OTEL_ variables for all
// of their processes.
func (c TracingConfig) warnings() []Warning {
	off := func(name, supported, got string) []Warning {
		return []Warning{{Name: name, Text: fmt.Sprintf("tracing is off, because only %s is supported, got %q", supported, got)}}
	}
	name, protocol := specificOrGeneral("PROTOCOL", c.TracesProtocol, c.Protocol)
	switch {
	case !c.requested():
		return nil
	case !slices.Contains(strings.Split(strings.ToLower(c.Exporter), ","), "otlp"):
		return off("OTEL_TRACES_EXPORTER", "otlp", c.Exporter)
	case !strings.EqualFold(protocol, "http/protobuf"):
		return off(name, "http/protobuf", protocol)
	}
	return nil
}

// dropInvalidTracing removes the OTEL_ variables with invalid values from vars, and returns a warning for each. The OpenTelemetry
// specification treats such a variable as unset.
func dropInvalidTracing(vars map[string]string) []Warning {
	var c TracingConfig
	problems := parseVariables(&c, maps.Clone(vars))
	for _, s := range settingsOf(reflect.ValueOf(&c).Elem(), "") {
		if rule := s.violatedRule(); rule != "" {
			problems = append(problems, Problem{Name: s.name, Rule: rule, Value: s.text()})
		}
	}
	for _, p := range append(problems, c.problems()...) {
		if _, set := vars[p.Name]; set {
			delete(vars, p.Name) // another variable may take its place, so the rest is checked again
			return append([]Warning{{Name: p.Name, Text: "it is ignored: " + p.String()}}, dropInvalidTracing(vars)...)
		}
	}
	return nil
}

// specificOrGeneral returns the name and the value of the exporter's variable for traces, or else of its variable for all signals.
func specificOrGeneral(suffix, traces, general string) (name, value string) {
	if traces != "" {
		return "OTEL_EXPORTER_OTLP_TRACES_" + suffix, traces
	}
	return "OTEL_EXPORTER_OTLP_" + suffix, general
}

func (c TracingConfig) problems() []Problem {
	if !c.enabled() {
		return nil
	}
	_, list := c.parse("")
	return list
}

// parse converts the settings for package tracing.
func (c TracingConfig) parse(nodeID string) (t tracing.Config, list []Problem) {
	t = tracing.Config{Timeout: milliseconds(c.TimeoutMS), Delay: milliseconds(c.DelayMS), QueueSize: c.QueueSize}
	name, endpoint := specificOrGeneral("ENDPOINT", c.TracesEndpoint, c.Endpoint)
	if t.URL = endpoint; !validURL(endpoint) {
		list = append(list, Problem{Name: name, Rule: urlRule, Value: shownURL(endpoint)})
	} else if c.TracesEndpoint == "" {
		t.URL, _ = url.JoinPath(endpoint, "v1/traces") // the URL is valid
	}
	var err error
	name, headers := specificOrGeneral("HEADERS", c.TracesHeaders, c.Headers)
	if t.Headers, err = tracing.ParsePairs(headers); err != nil {
		list = append(list, Problem{Name: name, Err: err})
	}
	if t.Sampler, err = tracing.ParseSampler(c.Sampler, c.SamplerArg); errors.Is(err, tracing.ErrRatio) {
		list = append(list, Problem{Name: "OTEL_TRACES_SAMPLER_ARG", Rule: err.Error(), Value: c.SamplerArg})
	} else if err != nil {
		list = append(list, Problem{Name: "OTEL_TRACES_SAMPLER", Rule: err.Error(), Value: c.Sampler})
	}
	if t.Resource, err = tracing.ParsePairs(c.ResourceAttributes); err != nil {
		return t, append(list, Problem{Name: "OTEL_RESOURCE_ATTRIBUTES", Err: err})
	}
	t.Resource["service.name"] = cmp.Or(c.ServiceName, t.Resource["service.name"], "aquifer")
	t.Resource["service.instance.id"] = cmp.Or(t.Resource["service.instance.id"], nodeID)
	return t, list
}
