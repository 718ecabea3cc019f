// Package tracing records OpenTelemetry spans for jobs and exports them over OTLP/HTTP. See docs/operate/monitoring.md.
//
// A job may outlive its process and move to another node, so no span of a job stays open in memory. The job stores the context of
// the request that submitted it. The IDs of the job's span and of its attempts' spans are derived from the job ID, and each span is
// built from the job's records when the span ends.
//
// Spans contain no URL path, query, header, body, user ID or error text, because each of those may hold a secret.
// The package uses none of OpenTelemetry's global providers.
//
// The job span has the attributes aquifer.route, aquifer.pool.id, and aquifer.job.id, .status, .attempts, .handoffs and
// .redrive_of. An attempt span has aquifer.pool.member, and aquifer.attempt.number, .direct and .retry_wait_ms. Spans also have the
// standard http.*, server.* and error.type, and gen_ai.* for a model call. Reads, event streams and WebSocket sessions have no
// spans.
//
// A target gets a traceparent that names the attempt span, unless the job's headers or a route's client supply one. Neither baggage
// nor a tracestate over 512 bytes is propagated.
package tracing

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

const (
	scopeName = "github.com/aquifer-fleet/aquifer"
	// batchSize is the largest number of spans in one export.
	batchSize = 512
	// maxAttributeLength limits the values that clients choose, such as host names.
	maxAttributeLength = 256
)

// Config configures a Tracer.
type Config struct {
	// URL receives the spans, with Headers, through Transport.
	URL       string
	Headers   map[string]string
	Transport http.RoundTripper
	// Timeout limits one export, including its retries.
	Timeout time.Duration
	// Delay is the longest time for which a span waits for its batch.
	Delay time.Duration
	// QueueSize is the number of spans that may wait for export. Further spans are dropped.
	QueueSize int
	// Resource holds the attributes that describe the node.
	Resource map[string]string
	Sampler  sdktrace.Sampler
	Logger   *slog.Logger
}

// Tracer records and exports the spans of one node. It is safe for concurrent use, and recording never blocks.
type Tracer struct {
	provider     *sdktrace.TracerProvider
	tracer       trace.Tracer
	abortExports context.CancelFunc
}

// Start returns a Tracer and starts its exporter. The caller must call Stop.
func Start(c Config) *Tracer {
	stopped, abort := context.WithCancel(context.Background())
	// The SDK takes its defaults from the process's environment, so every option is set here.
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(otlptrace.NewUnstarted(newUploader(stopped, c)),
			sdktrace.WithBatchTimeout(c.Delay), sdktrace.WithExportTimeout(c.Timeout),
			sdktrace.WithMaxQueueSize(c.QueueSize), sdktrace.WithMaxExportBatchSize(min(batchSize, c.QueueSize))),
		sdktrace.WithSampler(c.Sampler),
		sdktrace.WithIDGenerator(idGenerator{}),
		sdktrace.WithResource(resource.Empty()), // the uploader sets the resource
		sdktrace.WithRawSpanLimits(sdktrace.SpanLimits{
			AttributeValueLengthLimit: maxAttributeLength, AttributeCountLimit: sdktrace.DefaultAttributeCountLimit,
		}),
	)
	return &Tracer{provider: provider, tracer: provider.Tracer(scopeName), abortExports: abort}
}

// Stop exports the remaining spans for at most limit, and ends the exporter. Stop may be called more than once.
func (t *Tracer) Stop(limit time.Duration) {
	defer t.abortExports()
	defer time.AfterFunc(limit, t.abortExports).Stop()
	_ = t.provider.Shutdown(context.Background()) // the uploader logs its own failures
}

// spanIDKey is the context key of the ID that the next span must have.
type spanIDKey struct{}

// idGenerator makes random IDs, unless the context has a span ID under spanIDKey.
type idGenerator struct{}

func (g idGenerator) NewIDs(ctx context.Context) (id trace.TraceID, _ trace.SpanID) {
	_, _ = rand.Read(id[:]) // never fails
	return id, g.NewSpanID(ctx, id)
}

func (idGenerator) NewSpanID(ctx context.Context, _ trace.TraceID) trace.SpanID {
	if id, ok := ctx.Value(spanIDKey{}).(trace.SpanID); ok {
		return id
	}
	var id trace.SpanID
	_, _ = rand.Read(id[:]) // never fails
	return id
}
