package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestTracingSettings(t *testing.T) {
	const on = "OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.test/base/ "
	for variables, want := range map[string]string{
		"":                                      "off []",
		"OTEL_TRACES_SAMPLER=xray":              "off []",
		on:                                      "http://collector.test/base/v1/traces map[service.instance.id:host service.name:aquifer]",
		on + "OTEL_SDK_DISABLED=true":           "off []",
		on + "OTEL_TRACES_EXPORTER=none":        "off []",
		on + "OTEL_TRACES_EXPORTER=zipkin":      "only otlp is supported",
		on + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc": "off [{OTEL_EXPORTER_OTLP_PROTOCOL tracing is off",
		on + "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://other.test/in":     "http://other.test/in map",
		on + "OTEL_RESOURCE_ATTRIBUTES=service.name=a,b=c%2Cd":             "map[b:c,d service.instance.id:host service.name:a]",
		on + "OTEL_RESOURCE_ATTRIBUTES=service.name=a OTEL_SERVICE_NAME=b": "service.name:b]",
	} {
		c, warnings, err := FromEnv(strings.Fields(variables), "host")
		got := fmt.Sprint("off ", warnings)
		if err != nil {
			got = err.Error()
		} else if c.Tracing.enabled() {
			parsed, _ := c.Tracing.parse(c.NodeID)
			got = fmt.Sprint(parsed.URL, " ", parsed.Resource)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "SECRET") {
			t.Errorf("%s: got %q, want %q", variables, got, want)
		}
	}
}

func TestInvalidTracingVariableWarnsAndCountsAsUnset(t *testing.T) {
	const on = "OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.test"
	for _, c := range []struct{ valid, invalid, want string }{
		{on, "OTEL_TRACES_SAMPLER=xray", "must be always_on"},
		{on + " OTEL_TRACES_SAMPLER=traceidratio", "OTEL_TRACES_SAMPLER_ARG=NaN", "must be a number from 0 to 1"},
		{on, "OTEL_EXPORTER_OTLP_HEADERS=a=b,SECRET", "entry 2 must be key=value"},
		{on, "OTEL_EXPORTER_OTLP_TRACES_HEADERS=SECRET OTEL_EXPORTER_OTLP_HEADERS=SECRET", "entry 1 must be key=value"},
		{on, "OTEL_RESOURCE_ATTRIBUTES=a", "entry 1 must be key=value"},
		{on, "OTEL_BSP_SCHEDULE_DELAY=0 OTEL_BSP_MAX_QUEUE_SIZE=many OTEL_EXPORTER_OTLP_TIMEOUT=-1", "must be a whole number"},
		{on, "OTEL_SDK_DISABLED=maybe", "must be true or false"},
		{on, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://user:SECRET@collector.test", "without credentials"},
		{"", "OTEL_EXPORTER_OTLP_ENDPOINT=collector.test:4317", "must be an absolute http"},
		{"", "OTEL_BSP_SCHEDULE_DELAY=0", "must be a whole number"},
	} {
		valid, invalid := strings.Fields(c.valid), strings.Fields(c.invalid)
		want, _, _ := FromEnv(valid, "host")
		got, warnings, err := FromEnv(slices.Concat(valid, invalid), "host")
		if err != nil || got.Tracing != want.Tracing || len(warnings) != len(invalid) {
			t.Errorf("%s: got %+v, %v, %v", c.invalid, got.Tracing, warnings, err)
		}
		for _, w := range warnings {
			if !strings.Contains(c.invalid, w.Name+"=") || !strings.Contains(w.Text, c.want) || strings.Contains(w.Text, "SECRET") {
				t.Errorf("%s: got %v, want %q", c.invalid, w, c.want)
			}
		}
	}
}
