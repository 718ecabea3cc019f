package jobs_test

import (
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The trace context that the tests' caller sends.
const (
	callerTrace  = "4bf92f3577b34da6a3ce929d0e0e4736"
	callerSpan   = "00f067aa0ba902b7"
	callerParent = "00-" + callerTrace + "-" + callerSpan + "-01"
)

// traced exports traces to the collector that newCollector starts.
func traced(c *node.Config) { c.Tracing.Endpoint = "http://collector.test" }

// collector is an OTLP/HTTP collector on the simulated network.
type collector struct {
	*nodetest.Server
	t *testing.T
}

func newCollector(t *testing.T, f *nodetest.Fleet) collector {
	return collector{f.Target("collector.test"), t}
}

// collectedSpan is a span with the node that exported it.
type collectedSpan struct {
	*tracepb.Span
	node string
}

func (s collectedSpan) id() string { return hex.EncodeToString(s.GetSpanId()) }

func (s collectedSpan) duration() time.Duration {
	return time.Duration(s.GetEndTimeUnixNano() - s.GetStartTimeUnixNano())
}

// traceparent returns the header that names s as the parent.
func (s collectedSpan) traceparent() string {
	return "00-" + hex.EncodeToString(s.GetTraceId()) + "-" + s.id() + "-01"
}

// spans waits for the next export and returns all spans in the order of their start, and then of their export.
func (c collector) spans() (list []collectedSpan) {
	c.t.Helper()
	time.Sleep(2 * time.Second)
	for _, r := range c.Requests() {
		var data tracepb.TracesData
		if err := proto.Unmarshal(r.Body, &data); err != nil || r.Path != "/v1/traces" || r.Header.Get("Content-Type") != "application/x-protobuf" {
			c.t.Fatalf("export to %s with %v: %v", r.Path, r.Header, err)
		}
		for _, resource := range data.GetResourceSpans() {
			instance := ""
			for _, a := range resource.GetResource().GetAttributes() {
				if a.GetKey() == "service.instance.id" {
					instance = a.GetValue().GetStringValue()
				}
			}
			for _, span := range resource.GetScopeSpans()[0].GetSpans() {
				list = append(list, collectedSpan{span, instance})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b collectedSpan) int { return int(a.GetStartTimeUnixNano()/1e6 - b.GetStartTimeUnixNano()/1e6) })
	return list
}

func (c collector) named(name string) []collectedSpan {
	return slices.DeleteFunc(c.spans(), func(s collectedSpan) bool { return s.GetName() != name })
}

// wantTree checks that all spans belong to the caller's trace and descend from the caller's span. want has a line for each span:
// its name indented by its depth, its node, and its error.
func (c collector) wantTree(want string) {
	c.t.Helper()
	spans := c.spans()
	var lines []string
	var walk func(parent, indent string)
	walk = func(parent, indent string) {
		for _, s := range spans {
			if hex.EncodeToString(s.GetParentSpanId()) == parent && hex.EncodeToString(s.GetTraceId()) == callerTrace {
				lines = append(lines, indent+strings.TrimSpace(s.GetName()+" @"+s.node+" "+s.GetStatus().GetMessage()))
				walk(s.id(), indent+"  ")
			}
		}
	}
	walk(callerSpan, "")
	if got := strings.Join(lines, "\n"); got != strings.TrimSpace(want) || len(lines) != len(spans) {
		c.t.Errorf("%d of %d spans are connected to the caller's:\n%s\nwant:%s", len(lines), len(spans), got, want)
	}
}

// wantNoText checks that no export contains text.
func (c collector) wantNoText(text string) {
	c.t.Helper()
	for _, r := range c.Requests() {
		if strings.Contains(string(r.Body), text) {
			c.t.Errorf("an export contains %q: %q", text, r.Body)
		}
	}
}

// postTraced posts body as JSON within the caller's trace, and returns the job ID in the response, if there is one.
func postTraced(s *fixture.Stage, path string, body any) string {
	s.T.Helper()
	encoded, err := json.Marshal(body)
	if err != nil {
		s.T.Fatal(err)
	}
	status, _, text := s.Send(http.MethodPost, path, strings.NewReader(string(encoded)),
		map[string]string{"Traceparent": callerParent, "Tracestate": "vendor=1"})
	if status/100 != 2 {
		s.T.Fatalf("POST %s: %d %s", path, status, text)
	}
	var receipt struct {
		JobID string `json:"job_id"`
	}
	_ = json.Unmarshal([]byte(text), &receipt) // a relayed response is not a receipt
	return receipt.JobID
}
