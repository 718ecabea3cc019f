package tracing

import (
	"context"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// The methods in this file implement worker.Tracer and webhook.Tracer. Each requires a job that has a trace context.

// AttemptHeaders returns the headers that make the job's open attempt the parent of the target's spans. It returns none if the
// client has put its own trace context into the job's headers.
func (t *Tracer) AttemptHeaders(s job.Snapshot) []job.Header {
	if slices.ContainsFunc(s.Job.Request.Headers, func(h job.Header) bool { return strings.EqualFold(h.Name, parentHeader) }) {
		return nil
	}
	return headers(submitter(s.Job).WithSpanID(attemptSpanID(s.Job.ID, s.State.Tried)))
}

// AttemptEnded records an attempt that has just ended, and the wait before it. s is the job before the attempt's outcome.
//
// An interrupted attempt is recorded with the job's next attempt or with the job's end. A crash and a shutdown therefore give the
// same spans, and neither gives a span twice.
func (t *Tracer) AttemptEnded(s job.Snapshot, a job.Attempt, start time.Time) {
	t.attemptEnded(s, a, start, nil)
}

func (t *Tracer) attemptEnded(s job.Snapshot, a job.Attempt, start time.Time, more []attribute.KeyValue) {
	if a.Error != job.CrashedWorker {
		span := t.startAttempt(s, a, t.recordInterrupted(s), start)
		span.SetAttributes(more...)
		span.End(trace.WithTimestamp(time.Now()))
	}
}

// JobEnded records the span of a finished job. attempted reports whether an attempt ended the job.
func (t *Tracer) JobEnded(s job.Snapshot, attempted bool) {
	j, now := s.Job, time.Now()
	if idleSince := t.recordInterrupted(s); !attempted {
		t.recordWait(j, "wait", idleSince, now)
	}
	ctx := context.WithValue(trace.ContextWithSpanContext(context.Background(), submitter(j)), spanIDKey{}, jobSpanID(j.ID))
	_, span := t.tracer.Start(ctx, "job", trace.WithTimestamp(time.UnixMilli(j.CreatedAt)), trace.WithAttributes(destination(&j.Request)...))
	span.SetAttributes(jobID(j), attribute.String("aquifer.job.status", string(s.State.Status)),
		attribute.Int("aquifer.job.attempts", s.State.Tried), attribute.Int("aquifer.job.handoffs", j.Moves))
	if !j.RedriveOf.IsZero() {
		span.SetAttributes(attribute.String("aquifer.job.redrive_of", j.RedriveOf.String()))
	}
	if s.State.Status == job.Failed {
		setError(span, failureKind(s.State.Reason))
	}
	span.End(trace.WithTimestamp(now))
}

// recordInterrupted records the interrupted attempts at the end of the job's history. It returns when the last attempt ended, or
// when the job was accepted if there was no attempt.
func (t *Tracer) recordInterrupted(s job.Snapshot) (idleSince time.Time) {
	attempts := s.State.Attempts
	first := len(attempts)
	for first > 0 && attempts[first-1].Error == job.CrashedWorker {
		first--
	}
	idleSince = time.UnixMilli(s.Job.CreatedAt)
	for i, a := range attempts {
		end := time.UnixMilli(a.StartedAt + a.DurationMS)
		if i >= first {
			t.startAttempt(s, a, idleSince, time.UnixMilli(a.StartedAt)).End(trace.WithTimestamp(end))
		}
		idleSince = end
	}
	return idleSince
}

// startAttempt records the wait before an attempt, and returns the attempt's span for the caller to end.
func (t *Tracer) startAttempt(s job.Snapshot, a job.Attempt, idleSince, start time.Time) trace.Span {
	j, direct := s.Job, s.State.Direct && a.Number == 1
	if !direct {
		t.recordWait(j, "wait", idleSince, start)
	}
	_, span := t.tracer.Start(context.WithValue(inJob(j), spanIDKey{}, attemptSpanID(j.ID, a.Number)), "attempt",
		trace.WithSpanKind(trace.SpanKindClient), trace.WithTimestamp(start), trace.WithAttributes(destination(&j.Request)...))
	span.SetAttributes(jobID(j), attribute.Int("aquifer.attempt.number", a.Number), attribute.Bool("aquifer.attempt.direct", direct))
	if a.Member != "" {
		span.SetAttributes(attribute.String("aquifer.pool.member", a.Member))
	}
	if a.RetryWaitMS > 0 {
		span.SetAttributes(attribute.Int64("aquifer.attempt.retry_wait_ms", a.RetryWaitMS))
	}
	setOutcome(span, a.Status, a.Error)
	return span
}

func (t *Tracer) recordWait(j *job.Job, name string, start, end time.Time) {
	if end.Before(start) { // start may come from another node's clock
		start = end
	}
	_, span := t.tracer.Start(inJob(j), name, trace.WithTimestamp(start), trace.WithAttributes(jobID(j)))
	span.End(trace.WithTimestamp(end))
}

// StartDelivery starts the span of a webhook attempt. It returns the headers for the receiver, and a function that ends the span.
func (t *Tracer) StartDelivery(s job.Snapshot) (_ []job.Header, end func(status int, class job.ErrorClass)) {
	j := s.Job
	if s.Webhook.Attempts == 0 {
		t.recordWait(j, "webhook wait", time.UnixMilli(s.State.EndedAt), time.Now())
	}
	_, span := t.tracer.Start(inJob(j), "webhook", trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(server(j.Request.WebhookURL)...))
	span.SetAttributes(jobID(j), attribute.Int("aquifer.attempt.number", s.Webhook.Attempts+1))
	return headers(span.SpanContext()), func(status int, class job.ErrorClass) {
		setOutcome(span, status, class)
		span.End()
	}
}
