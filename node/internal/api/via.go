package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/carry"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// via serves every request to a named route.
func (h *handler) via(w http.ResponseWriter, r *http.Request) int {
	if isGRPC(r.Header) {
		return h.rejectGRPC(w, r)
	}
	if forwarded.In(r.Header) {
		r = checkPortMark(w, r)
	}
	if call := h.matchBatches(r); call != nil {
		return h.admitVia(w, r, false, func(w http.ResponseWriter, r *http.Request) int { return h.viaBatches(w, r, call) })
	}
	return h.admitVia(w, r, h.Draining() && mayRepeat(w, r), h.serveVia)
}

// mayRepeat reports whether a request may repeat an earlier call.
func mayRepeat(w http.ResponseWriter, r *http.Request) bool {
	return r.Header.Get("Idempotency-Key") != "" || routes.ClientOf(w, r).Retry
}

// admitVia passes a request to a named route on to serve, unless the node is draining or has too many WebSockets. mayJoin
// marks a request that may repeat an earlier call, which a draining node serves to the end.
func (h *handler) admitVia(w http.ResponseWriter, r *http.Request, mayJoin bool, serve endpoint) int {
	w, done := socket.ResetOnAbort(w, r)
	defer done()
	if status := h.trackVia(w, r, mayJoin, serve); status != statusDraining {
		return status
	}
	// An SDK retries only twice, and the node cannot know when its work will end. The rejection therefore waits for that, and its
	// Retry-After only has to cover the restart. A node has another place for its call, and no SDK retries a handshake.
	if _, fromNode := cluster.HopOf(r); !fromNode && !httpcopy.IsWebSocket(r.Header) {
		h.ViaRequests.AwaitStop(r.Context())
	}
	wait := max(h.ViaRequests.RetryAfter(), h.RetryAfter())
	return h.viaError(w, r, &fault.Error{Kind: fault.Draining, Detail: "the node is draining", RetryAfter: wait})
}

// statusDraining stands for the status of a request that has no response yet, because the node is draining.
const statusDraining = -1

// trackVia calls serve, and has a shutdown wait for it.
func (h *handler) trackVia(w http.ResponseWriter, r *http.Request, mayJoin bool, serve endpoint) int {
	ticket, open := h.ViaRequests.Enter(mayJoin || forwarded.AtPort(r.Context())) // a port stops by accepting no connections
	if !open {
		mux.DiscardBody(w, r)
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the deadline of DiscardBody would end the wait
		return statusDraining
	}
	defer h.ViaRequests.Leave(ticket)
	if httpcopy.IsWebSocket(r.Header) {
		return h.admitSocket(w, r, serve)
	}
	return serve(w, r)
}

// admitSocket counts a WebSocket against the limits. It passes it on to serve, unless it is to be recorded.
func (h *handler) admitSocket(w http.ResponseWriter, r *http.Request, serve endpoint) int {
	var visitor string
	if route := h.Via.Routes().Of(r.URL.Path); route != nil && route.Replay && forwarded.AtPort(r.Context()) {
		if offersSession(r.Header) {
			return h.viaSession(w, r, route)
		}
		visitor = route.VisitorOf(r, caller.User(r.Context()))
	}
	ctx, closed, err := h.Via.AdmitSocket(r.Context(), forwarded.In(r.Header), visitor)
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	defer closed()
	return serve(w, r.WithContext(ctx))
}

// serveVia serves a request to a named route that the node has admitted.
func (h *handler) serveVia(w http.ResponseWriter, r *http.Request) int {
	route, s, transfer, err := h.viaSubmission(w, r)
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	r, end := watchUpload(r, transfer.Upload)
	defer end()
	if list := h.Via.ModelList(r.Context(), route, s.Request); list != nil {
		return writeJSON(w, http.StatusOK, json.RawMessage(list))
	}
	if hop, _ := cluster.HopOf(r); s.Request.Relayed && !hop.Forwarded { // only the first node has the client's address
		links := h.Via.RewriteLinks(w, r, route, s.Request.URL)
		defer links.Close()
		links.ToClient = true
		w = links
	}
	if s.Request.Web {
		return h.serveWeb(w, r, route, s.Request, transfer)
	}
	return h.serveJob(w, r, route, s, transfer)
}

// serveJob serves a request to a named route that becomes a job.
func (h *handler) serveJob(w http.ResponseWriter, r *http.Request, route *routing.Route, s intake.Submission, transfer sink.Transfer) int {
	w, r, end := h.watchStanding(w, r, transfer)
	defer end()
	got, peerStatus, err := h.runVia(w, r, route, s, transfer)
	s.Request.Body = nil // the memory budget no longer counts it while a slow client reads
	switch {
	case peerStatus != 0:
		return peerStatus
	case fault.Is(err, fault.Draining):
		return statusDraining
	}
	header := w.Header()
	setJobID(header, got.ID)
	if err != nil {
		return h.viaError(w, r, err)
	}
	setDurability(header, got.Durability)
	if got.Response == nil {
		header.Set("Location", "/jobs/"+got.ID.String())
		header.Set("Preference-Applied", "respond-async")
		return writeJSON(w, http.StatusAccepted, fleetjobs.ReceiptOf(got.Receipt))
	}
	if got.Replayed {
		header.Set("Idempotent-Replayed", "true")
	}
	if got.Replayed && got.Response.Status >= http.StatusBadRequest {
		header.Set("X-Should-Retry", "false") // a retry with the same key would get the same response
	}
	outlivesClient := !s.Request.Attached || route.ResumeFor > 0
	if !got.ID.IsZero() && outlivesClient {
		setAttempt(header, got.Response)
	}
	return writeViaResponse(w, r, got)
}

// setJobID names a call's job in its response, unless id is zero.
func setJobID(header http.Header, id job.ID) {
	if !id.IsZero() {
		setProtocolHeader(header, aqueductPrefix+"Job-Id", aquiferPrefix+"Job-Id", id.String())
	}
}

// writeViaResponse sends the target's response to the client, and closes it.
func writeViaResponse(w http.ResponseWriter, r *http.Request, got routes.Result) int {
	delivered := false
	defer func() { got.Close(r.Context(), delivered) }()
	delivered = writeResponse(w, r, got.Response)
	return got.Response.Status
}

// writeResponse sends a target's response, and reports whether the client has got all of it.
func writeResponse(w http.ResponseWriter, r *http.Request, resp *relay.Response) (delivered bool) {
	if resp.Stream != nil || resp.Length() > maxUnsentBytes { // a small response saves the system call
		socket.Of(r).BoundUnsent(maxUnsentBytes)
	}
	w = carry.OmitBody(w, r, resp)
	err := resp.Write(w, r, httpcopy.NewWriter(w, httpcopy.MaxPause))
	if entry := accesslog.EntryOf(r.Context()); err != nil && entry != nil && resp.Socket == nil {
		entry.BrokenBy = brokenBy(r.Context(), err)
	}
	return err == nil
}

// brokenBy returns who has caused an error of relay.Response.Write.
func brokenBy(ctx context.Context, err error) accesslog.Party {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, sink.ErrSlowClient):
		return accesslog.Timeout
	case ctx.Err() != nil:
		return accesslog.Client
	}
	return accesslog.Backend
}

// viaSubmission reads and validates a request to a named route. Errors are faults.
func (h *handler) viaSubmission(
	w http.ResponseWriter, r *http.Request,
) (route *routing.Route, s intake.Submission, t sink.Transfer, err error) {
	r.URL.RawPath = routing.EscapeRawPath(r.URL.RawPath) // also for a request that is forwarded to its owner
	route, url, err := h.Via.Routes().ResolveRequest(r)
	if err != nil {
		return nil, s, t, err
	}
	if err := checkCodexSocket(r); err != nil {
		return nil, s, t, err
	}
	s.Durability, err = durability(r.Header)
	if err != nil {
		return nil, s, t, err
	}
	s.Request, err = routing.NewRequest(r, route, url)
	if err != nil {
		return nil, s, t, err
	}
	if entry := accesslog.EntryOf(r.Context()); entry != nil {
		entry.User, entry.FromNode = s.Request.UserID, h.fromNode(r)
	}
	body, err := h.receiveViaBody(w, r, route, s.Request)
	if err != nil {
		return nil, s, t, err
	}
	t = route.Transfer(s.Request, r.Header, body, &h.decoding)
	if t.Web {
		t.Sends = countSends(w, r)
		err = checkResent(w, r)
	}
	return route, s, t, err
}

// rejectVia responds with an error to a request whose body may be unread.
func (h *handler) rejectVia(w http.ResponseWriter, r *http.Request, err error) int {
	mux.DiscardBody(w, r)
	return h.viaError(w, r, err)
}

// viaError writes the response for an error on a named route, and returns its status.
func (h *handler) viaError(w http.ResponseWriter, r *http.Request, err error) int {
	if errors.Is(err, context.Canceled) && r.Context().Err() != nil {
		return statusClientClosed
	}
	if e, ok := errors.AsType[*routes.TargetError](err); ok {
		detail := sdkerror.Detail{Code: string(e.Class), Message: e.Detail, MaybeExecuted: e.MaybeExecuted}
		if e.Class == job.Timeout || e.Class == job.ConnectTimeout {
			return sdkerror.Write(w, r, http.StatusGatewayTimeout, detail)
		}
		return sdkerror.Write(w, r, http.StatusBadGateway, detail)
	}
	if e, ok := errors.AsType[*isolation.ForbiddenError](err); ok {
		err = &statusError{http.StatusForbidden, e.Detail}
	}
	status, plain := h.errorResponse(w.Header(), r, err)
	if status == statusClientClosed {
		return status
	}
	lasting := plain.LimitReason == routes.ReasonMaxWait || plain.LimitReason == userlimit.ReasonTokensPerDay
	if status == http.StatusConflict || lasting {
		w.Header().Set("X-Should-Retry", "false") // an SDK would otherwise retry, and some sleep for any Retry-After
	}
	if plain.LimitReason == routes.ReasonSignatureExpired {
		w.Header().Set("X-Amzn-Errortype", "ThrottlingException") // some AWS SDKs retry by this name, and not by the status
	}
	status = statusForAgent(w.Header(), r, status, plain.LimitReason)
	return sdkerror.Write(w, r, status, sdkerror.Detail{Code: plain.LimitReason, Message: plain.Error})
}
