package api

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/proxy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// proxy serves POST /proxy. It relays the target's response or streams the job's events.
func (h *handler) proxy(w http.ResponseWriter, r *http.Request) int {
	h.Pauses.AwaitJoin(r.Context())
	if _, fromNode := cluster.HopOf(r); !fromNode && !routing.AcceptsInterim(r, http.StatusEarlyHints) {
		w = withoutHints{w}
	}
	w, done := socket.ResetOnAbort(untrustedWriter{w}, r)
	defer done()
	var got proxy.Result
	var err error
	var notDirect *proxy.NotDirectError
	var changed *job.Request
	if status := h.route(w, r, true, func(ctx context.Context, s intake.Submission) bool {
		ctx, stop := cluster.PassEarlyHints(ctx, w)
		defer stop()
		got, err = h.Proxy.Try(ctx, s)
		if got.Inexact {
			changed = s.Request
		}
		notDirect, _ = errors.AsType[*proxy.NotDirectError](err)
		return notDirect != nil && notDirect.Reroute
	}); status != 0 {
		return status
	}
	switch {
	case notDirect != nil:
		return h.notDirect(w, notDirectBody{
			Error: notDirect.Error(), Reason: notDirect.Reason, UpstreamStatus: notDirect.UpstreamStatus, MaybeExecuted: notDirect.MaybeExecuted,
		})
	case errors.Is(err, context.Canceled) && r.Context().Err() != nil:
		return statusClientClosed
	case err != nil:
		setLoad(w.Header(), got.Load)
		return h.fail(w, r, err)
	case got.Duplicate:
		return h.proxyDuplicate(w, r, got.Receipt, changed)
	}
	setDurability(w.Header(), got.Durability)
	if got.Relay != nil {
		defer got.Relay.Close()
		w.Header().Set(redirect.TargetResponseHeader, "true")
		return h.relay(w, r, got.ID, got.Relay)
	}
	defer got.Live.Close()
	return h.proxyFallback(w, r, got)
}

// withoutHints drops 103 responses, both those of a local attempt and those that another node passes on.
type withoutHints struct{ http.ResponseWriter }

// Unwrap is for http.ResponseController.
func (w withoutHints) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w withoutHints) WriteHeader(status int) {
	if status != http.StatusEarlyHints {
		w.ResponseWriter.WriteHeader(status)
	}
}

// relay sends a target's response to the client of POST /proxy. A client that is too slow gets the result by webhook.
func (h *handler) relay(w http.ResponseWriter, r *http.Request, id job.ID, a *proxy.Relay) int {
	resp := relay.Response{Status: a.Status, Header: a.Header, Body: a.Body, Trailer: a.Trailer, Stream: (*relay.Stream)(a.Stream)}
	delivered := resp.Write(w, r, newWriter(w, r)) == nil && waitAcked(r.Context(), socket.Of(r)) && !h.lostIfNotPassedOn(r, id)
	if delivered {
		a.Delivered(r.Context())
	}
	h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "response relayed", slog.String("job_id", id.String()),
		slog.Int("status", a.Status), slog.Bool("delivered", delivered))
	return a.Status
}

// lostIfNotPassedOn reports whether r came through another node and the job's result is truncated. That node may still fail to
// reach the client, and then only the webhook has the whole body.
func (h *handler) lostIfNotPassedOn(r *http.Request, id job.ID) bool {
	if _, fromPeer := cluster.HopOf(r); !fromPeer {
		return false
	}
	s, err := h.Jobs.Get(context.WithoutCancel(r.Context()), id)
	return err != nil || s.State.Result != nil && s.State.Result.Truncated
}

// notDirectBody is the body of the 503 for a direct-only request that could not be served directly.
type notDirectBody struct {
	Error          string       `json:"error"`
	Reason         proxy.Reason `json:"reason"`
	UpstreamStatus int          `json:"upstream_status"` // 0 unless the target's status is the reason
	MaybeExecuted  bool         `json:"maybe_executed,omitempty"`
	// Redirected is set if this region has itself redirected a request with the same key to another region.
	Redirected bool `json:"redirected,omitempty"`
}

func (h *handler) notDirect(w http.ResponseWriter, body notDirectBody) int {
	w.Header().Set("Retry-After", h.retryAfter(&fault.Error{}))
	return writeJSON(w, http.StatusServiceUnavailable, body)
}

// proxyDuplicate responds to a /proxy request whose idempotency key already has a job. It returns the result of a finished
// job and streams the events of an unfinished one. changed is the request if it differs from that job's, and otherwise nil.
func (h *handler) proxyDuplicate(w http.ResponseWriter, r *http.Request, got intake.Receipt, changed *job.Request) int {
	h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "duplicate idempotency key", slog.String("job_id", got.ID.String()))
	live := h.Hub.Subscribe(got.ID) // subscribe before reading the job, so that no event is missed
	defer live.Close()
	s, err := h.Jobs.Get(r.Context(), got.ID)
	body := fleetjobs.ReceiptOf(got)
	setWarnings(w.Header(), slices.Concat(body.Warnings, warnings(w.Header())))
	switch {
	case err != nil && apiwire.AsFault(err).Kind == fault.NotFound: // the job is on another node, or gone
		// Without the job, the node cannot compare the credentials.
		body.PayloadMismatch = body.PayloadMismatch || changed != nil && changed.Scope != job.ScopeShared
		return writeJSON(w, http.StatusOK, body)
	case err != nil:
		return h.fail(w, r, err)
	case changed != nil && changed.Scope != job.ScopeShared && !routing.SameCaller(&s.Job.Request, changed): // a shared key is for all callers
		return h.fail(w, r, routing.ErrOtherCaller)
	case s.State.Phase().Ended():
		body.Status = s.State.Phase()
		doc, err := h.jobs.WithResult(r.Context(), s, wantsOnlyStart(r), func(result *fleetjobs.ResultView) any {
			body.Result = result
			return body
		})
		return h.writeDocument(w, r, doc, err)
	}
	js := jobStream{handler: h, live: live, source: events.Follow(live, s, ""), tracker: newQueueTracker(s)}
	return js.serve(w, r)
}

// proxyFallback streams the events of a /proxy job whose response was not relayed.
func (h *handler) proxyFallback(w http.ResponseWriter, r *http.Request, got proxy.Result) int {
	s, err := h.Jobs.Get(r.Context(), got.ID)
	if err != nil && (h.Cluster != nil || h.Failover != nil) && apiwire.AsFault(err).Kind == fault.NotFound {
		h.followMoved(r.Context(), newSSE(w, r), got.ID, "", false)
		return http.StatusOK
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	js := jobStream{handler: h, live: got.Live, source: events.Follow(got.Live, s, ""), tracker: newQueueTracker(s), stored: s}
	js.replayed = s.State.Result != nil && s.State.Result.Truncated // otherwise the stored result is complete
	if got.Reason != "" {
		h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "proxy request queued", slog.String("job_id", got.ID.String()),
			slog.String("reason", string(got.Reason)), slog.Int("status", got.UpstreamStatus))
		writeLoad(w.Header(), got.Load)
		first := events.ProxyFallback(got.ID, string(got.Reason), got.UpstreamStatus)
		js.first = &first
	}
	return js.serve(w, r)
}
