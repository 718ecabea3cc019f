package tracing

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	parentHeader = "traceparent"
	stateHeader  = "tracestate"
	// peerHeader replaces traceparent between nodes. The client's own traceparent must stay as it is, because a named route passes
	// that header to the target. A route passes no header with this prefix.
	peerHeader = "X-Aquifer-Traceparent"
	// maxStateBytes is the length of tracestate that W3C Trace Context requires a service to propagate. A longer one is dropped.
	maxStateBytes = 512
)

// Capture returns the trace context to store with a job that is submitted under ctx, or nil if ctx has none.
func Capture(ctx context.Context) *job.TraceContext {
	sc := trace.SpanContextFromContext(ctx)
	if !sc.IsValid() {
		return nil
	}
	return new(encode(sc))
}

func encode(sc trace.SpanContext) job.TraceContext {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), sc), carrier)
	return job.TraceContext{Parent: carrier[parentHeader], State: carrier[stateHeader]}
}

// extract returns ctx with c as the remote parent. It returns ctx itself if c is not valid.
func extract(ctx context.Context, c job.TraceContext) context.Context {
	if len(c.State) > maxStateBytes {
		c.State = ""
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{parentHeader: c.Parent, stateHeader: c.State})
}

// headers returns the request headers that make sc the parent of the receiver's spans.
func headers(sc trace.SpanContext) []job.Header {
	c := encode(sc)
	if c.Parent == "" {
		return nil
	}
	list := []job.Header{{Name: parentHeader, Value: c.Parent}}
	if c.State != "" {
		list = append(list, job.Header{Name: stateHeader, Value: c.State})
	}
	return list
}

// submitter returns the context of the span under which a job was submitted. The job must have a trace context.
func submitter(j *job.Job) trace.SpanContext {
	return trace.SpanContextFromContext(extract(context.Background(), *j.Trace))
}

// inJob returns a context whose new spans are children of the job's span.
func inJob(j *job.Job) context.Context {
	return trace.ContextWithSpanContext(context.Background(), submitter(j).WithSpanID(jobSpanID(j.ID)))
}

func jobSpanID(id job.ID) trace.SpanID { return attemptSpanID(id, 0) }

// attemptSpanID returns the same ID on every node and in every process.
func attemptSpanID(id job.ID, attempt int) trace.SpanID {
	sum := sha256.Sum256(binary.AppendVarint(id[:], int64(attempt)))
	return trace.SpanID(sum[:8])
}
