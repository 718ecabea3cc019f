package pace

import (
	"encoding/json"
	"net/http"
	"strings"
)

// orcaHeader carries an Open Request Cost Aggregation report (xds.data.orca.v3.OrcaLoadReport) in the
// form in which vLLM and Triton send it.
const orcaHeader = "Endpoint-Load-Metrics"

// maxReport is the size in bytes of the largest load report that is parsed. Those of vLLM and Triton have a few hundred bytes.
const maxReport = 16 << 10

// utilization returns the highest cache utilization among a response's load reports.
func utilization(h http.Header) Hint[float64] {
	var full Hint[float64]
	for _, report := range h.Values(orcaHeader) {
		if u, ok := ParseORCA(report); ok && (!full.Given() || u > full.Value) {
			full = Hint[float64]{u, orcaHeader}
		}
	}
	return full
}

// ParseORCA returns the key-value cache utilization in an ORCA load report, where 1 means full. ok is false if the report has
// no valid metric.
//
// A report is "TEXT name=value, ..." or "JSON {...}"; the first word is case-insensitive. vLLM calls the metric
// kv_cache_usage_perc and Triton calls it kv_cache_utilization. The name may appear alone, with the prefix "named_metrics.", or
// inside a named_metrics object. The value must not be negative. If both metrics are present, the higher one wins.
func ParseORCA(report string) (fill float64, ok bool) {
	if len(report) > maxReport {
		return 0, false
	}
	format, rest, _ := strings.Cut(trim(report), " ")
	var found maxUtilization
	switch {
	case strings.EqualFold(format, "TEXT"):
		for pair := range strings.SplitSeq(rest, ",") {
			name, value, _ := strings.Cut(pair, "=")
			found.read(trim(name), trim(value))
		}
	case strings.EqualFold(format, "JSON"):
		found.object(json.RawMessage(rest))
	}
	return found.fill, found.ok
}

// maxUtilization tracks the highest cache utilization found in a report.
type maxUtilization struct {
	fill float64
	ok   bool
}

func (g *maxUtilization) read(name, value string) {
	switch strings.TrimPrefix(name, "named_metrics.") {
	case "kv_cache_usage_perc", "kv_cache_utilization":
		if f, ok := parseDecimal(value); ok {
			g.fill, g.ok = max(g.fill, f), true
		}
	}
}

func (g *maxUtilization) object(o json.RawMessage) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(o, &fields) != nil {
		return
	}
	var named map[string]json.RawMessage
	if json.Unmarshal(fields["named_metrics"], &named) == nil {
		for name, value := range named {
			g.read(name, string(value))
		}
	}
	for name, value := range fields {
		g.read(name, string(value))
	}
}

// rateAt maps a cache utilization to a rate limit in dispatches per second. ok is false below 0.70, where no limit applies.
func rateAt(fill float64) (rps float64, ok bool) {
	switch {
	case fill >= 0.97:
		return MinRPS, true
	case fill >= 0.90:
		return 0.5, true
	case fill >= 0.70:
		return 2, true
	}
	return 0, false
}
