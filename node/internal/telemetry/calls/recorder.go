// Package calls records the calls of named routes, and the jobs for their model APIs: in the usage ledger, in the model
// metrics and, if it is on, in the call log.
package calls

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Recorder.
type Config struct {
	Ledger *usage.Ledger
	// ModelOf returns the model that a call names, or "". Its argument may be nil.
	ModelOf  func(*job.Call) string
	Draining func() bool
	// AsCall is routes.Service.AsCall. It may be nil.
	AsCall func(*job.Job) *job.Job
	// Log gets a line for each call. It may be nil.
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Recorder records calls. A nil Recorder records nothing. It is safe for concurrent use.
type Recorder struct {
	cfg     Config
	metrics *metrics
}

// New returns a Recorder.
func New(c Config) *Recorder { return &Recorder{c, newMetrics(c.Registerer)} }

// records reports whether a job is a call that this node records. A call from another region is recorded there.
func (r *Recorder) records(j *job.Job) bool {
	return r != nil && isCall(j) && !j.Request.Call.Crossed
}

func isCall(j *job.Job) bool { return j.Request.Route != "" && j.Request.Call != nil }

// AsCall returns the job that stands for j in the other methods: j itself, or its form as a call to a route's model
// API.
func (r *Recorder) AsCall(j *job.Job) *job.Job {
	if r == nil || r.cfg.AsCall == nil || isCall(j) {
		return j
	}
	return cmp.Or(r.cfg.AsCall(j), j)
}

// Interrupted counts an attempt that a crash has interrupted, which the provider probably bills. Only its prompt is
// known. s has the state after the crash.
func (r *Recorder) Interrupted(ctx context.Context, s job.Snapshot) {
	j := r.AsCall(s.Job)
	if !r.records(j) || j.HasOffer() { // the member that has the client finishes such a call, and counts it
		return
	}
	var req Request
	if j.Request.Call.InputTokens > 0 {
		req = Abandoned(j.Request.Call)
		r.RequestEnded(j, &req)
	}
	if state := &s.State; state.Phase().Ended() {
		last := &state.Attempts[len(state.Attempts)-1]
		r.Finished(ctx, j, &job.End{Status: state.Status, At: state.EndedAt, Reason: state.Reason, Last: last}, &req)
	}
}

func (r *Recorder) keyOf(j *job.Job) usage.Key {
	key := usage.Key{User: j.Request.UserID, Route: j.Request.Route, Model: r.cfg.ModelOf(j.Request.Call)}
	if key.Model == "" && j.Request.Call.InputTokens == 0 {
		return r.cfg.Ledger.PlainKey(key)
	}
	return key
}

// RequestEnded counts the tokens of one request of a job, and sets the request's Model. A provider bills them even if the job is
// retried.
func (r *Recorder) RequestEnded(j *job.Job, req *Request) {
	if !r.records(j) {
		return
	}
	req.Model = r.cfg.ModelOf(j.Request.Call)
	r.AddTokens(j.Request.UserID, j.Request.Route, req)
}

// AddBackendTime counts the time that a request of a job has spent at a backend of this region. That includes a call from another
// region, whose sender cannot distinguish this time from the wait here.
func (r *Recorder) AddBackendTime(j *job.Job, sentAt time.Time, took time.Duration) {
	if r != nil && isCall(j) {
		r.cfg.Ledger.Add(r.keyOf(j), usage.Counts{BackendUS: took.Microseconds()}, sentAt.Add(took))
	}
}

// AddTokens counts the tokens of a request, or of a response on a WebSocket.
func (r *Recorder) AddTokens(user, route string, req *Request) {
	if r == nil || req.Input+req.Output == 0 {
		return
	}
	key := usage.Key{User: user, Route: route, Model: req.Model}
	c := usage.Counts{InputTokens: req.Input, CachedTokens: req.Cached, OutputTokens: req.Output}
	if req.Estimated {
		c.Estimated = 1
	}
	if req.FirstToken > 0 {
		c.Streams, c.FirstTokenMS = 1, req.FirstToken.Milliseconds()
	}
	now := time.Now()
	r.cfg.Ledger.Add(key, c, now)
	r.metrics.seriesOf(labels{key.Route, key.Model, req.Backend}, true, now).addRequest(req)
}

// Finished counts a job whose end is recorded. last is the request that ended it, or zero if none did.
func (r *Recorder) Finished(ctx context.Context, j *job.Job, end *job.End, last *Request) {
	if !r.records(j) || last.CountedByCarrier {
		return
	}
	key, now, wait := r.keyOf(j), time.UnixMilli(end.At), waitOf(j, end)
	c := usage.Counts{WaitMS: wait.Milliseconds()}
	if r.withdrawn(j, end) {
		r.cfg.Ledger.Add(key, c, now)
		return
	}
	failure := failureOf(end, last)
	if c.Calls = 1; failure != "" {
		c.Failures = 1
	}
	r.cfg.Ledger.Add(key, c, now)
	if key.Model != "" {
		r.metrics.seriesOf(labels{key.Route, key.Model, last.Backend}, failure == "", now).wait.Observe(wait.Seconds())
	}
	if r.cfg.Log != nil {
		r.cfg.Log.LogAttrs(ctx, slog.LevelInfo, "call", logAttrs(j, key, end, last)...)
	}
}

// withdrawn reports whether a job has left the queue without ending a call: the call moves to another node or gets another job, or its
// batch was cancelled before it. Only its wait counts.
func (r *Recorder) withdrawn(j *job.Job, end *job.End) bool {
	switch {
	case end.Reason == job.ReasonRerouted: // another region runs it
		return true
	case end.Last != nil:
		return false
	case end.Reason == job.ReasonMovedToOwner:
		return true
	case j.Request.BatchLine != nil:
		return end.Reason == job.ReasonNotExecuted || end.Reason == job.ReasonCancelled
	}
	return end.Reason == job.ReasonNotExecuted && r.cfg.Draining()
}

// waitOf returns the time from the arrival of a call to its last attempt, or to its end if it was still waiting.
func waitOf(j *job.Job, end *job.End) time.Duration {
	until := end.At
	if end.Last != nil {
		until = end.Last.StartedAt
	}
	return time.Duration(max(until-j.CreatedAt, 0)) * time.Millisecond // CreatedAt may come from another node's clock
}

// failureOf returns why a call has failed, or "". The result has no text from the target.
func failureOf(end *job.End, last *Request) string {
	switch {
	case last.ErrorInBody:
		return "error_in_body"
	case last.Whole: // SDKs hang up at a stream's last event, which may cancel the job
		return ""
	case end.Last == nil:
		return end.Reason
	case end.Last.Status >= http.StatusBadRequest:
		return "error_status"
	}
	return string(end.Last.Error)
}

func logAttrs(j *job.Job, key usage.Key, end *job.End, last *Request) []slog.Attr {
	attempt := cmp.Or(end.Last, new(job.Attempt))
	attrs := []slog.Attr{
		slog.String("job_id", j.ID.String()), slog.String("user_id", j.Request.UserID),
		slog.String("route", key.Route), slog.String("model", key.Model), slog.String("backend", last.Backend),
		slog.Int("status", attempt.Status), slog.Int("attempt", attempt.Number),
		slog.Int64("wait_ms", waitOf(j, end).Milliseconds()), slog.Int64("duration_ms", end.At-j.CreatedAt),
		slog.Int64("input_tokens", last.Input), slog.Int64("cached_tokens", last.Cached), slog.Int64("output_tokens", last.Output),
	}
	if reason := attempt.WaitReason.String(); reason != "" {
		attrs = append(attrs, slog.String("wait_reason", reason))
	}
	if last.FirstToken > 0 {
		attrs = append(attrs, slog.Int64("first_token_ms", last.FirstToken.Milliseconds()))
	}
	if last.Estimated {
		attrs = append(attrs, slog.Bool("estimated", true))
	}
	if failure := failureOf(end, last); failure != "" {
		attrs = append(attrs, slog.String("failure", failure))
	}
	return attrs
}
