package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// firstBackoff is the wait before the first retry of an export. The wait doubles with each retry.
	firstBackoff = 500 * time.Millisecond
	// maxResponseBytes is how much of a collector's response is read, so that the connection can be reused.
	maxResponseBytes = 64 << 10
)

// uploader is an otlptrace.Client for OTLP/HTTP. Unlike package otlptracehttp, uploader reads no environment variable, reports to
// the node's log and does not link gRPC. Only the goroutine of the batch processor uses an uploader.
type uploader struct {
	Config
	stopped  context.Context // aborts all exports
	resource *resourcepb.Resource
	dropped  int // spans lost since the last successful export
}

func newUploader(stopped context.Context, c Config) *uploader {
	u := &uploader{Config: c, stopped: stopped, resource: new(resourcepb.Resource)}
	for _, key := range slices.Sorted(maps.Keys(c.Resource)) {
		value := &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: c.Resource[key]}}
		u.resource.Attributes = append(u.resource.Attributes, &commonpb.KeyValue{Key: key, Value: value})
	}
	return u
}

func (*uploader) Start(context.Context) error { return nil }
func (*uploader) Stop(context.Context) error  { return nil }

// UploadTraces exports a batch, and logs the start and the end of an outage. UploadTraces always returns nil, because the SDK would
// pass an error to its global handler.
func (u *uploader) UploadTraces(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(u.stopped, cancel)()
	spans := 0
	for _, r := range batch {
		r.Resource = u.resource
		for _, scope := range r.GetScopeSpans() {
			spans += len(scope.GetSpans())
		}
	}
	switch err := u.upload(ctx, batch); {
	case err != nil:
		if u.dropped == 0 {
			u.Logger.Warn("trace export failed; spans are dropped until the collector recovers", "error", err)
		}
		u.dropped += spans
	case u.dropped > 0:
		u.Logger.Info("trace export recovered", "failed_spans", u.dropped)
		u.dropped = 0
	}
	return nil
}

// upload sends a batch and retries temporary failures until ctx ends.
func (u *uploader) upload(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	// TracesData has the encoding of ExportTraceServiceRequest, whose package imports gRPC.
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: batch})
	if err != nil {
		return err
	}
	for failures := 0; ; failures++ {
		err := u.post(ctx, body)
		if err == nil {
			return nil
		}
		wait := backoff.Delay(failures, firstBackoff, backoff.NoLimit)
		if rejected, ok := errors.AsType[*statusError](err); ok {
			if !rejected.temporary() {
				return err
			}
			wait = max(wait, rejected.retryAfter)
		}
		if !ctxtime.Sleep(ctx, wait) {
			return err
		}
	}
}

func (u *uploader) post(ctx context.Context, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.URL, bytes.NewReader(body))
	if err != nil {
		return err
	}
	for name, value := range u.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	resp, err := u.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxResponseBytes)) // the status decides
	if resp.StatusCode/100 == 2 {
		return nil
	}
	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // 0 if absent
	return &statusError{status: resp.StatusCode, retryAfter: time.Duration(seconds) * time.Second}
}

// statusError is a collector's rejection of an export.
type statusError struct {
	status     int
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the collector responded with status %d", e.status)
}

// temporary reports whether OTLP allows a retry.
func (e *statusError) temporary() bool {
	return e.status == http.StatusTooManyRequests || e.status >= http.StatusBadGateway && e.status <= http.StatusGatewayTimeout
}
