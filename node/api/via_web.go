package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/sends"
	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// serveWeb serves a web request at its route's owner, or at the next owner if this node starts to drain meanwhile.
func (h *handler) serveWeb(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer) int {
	clustered := h.ViaOwner != nil
	mayForward := clustered && t.Upload == nil // peers sign whole bodies, so an upload stays at this node
	sendsItself := h.SendsItself != nil && h.SendsItself(r, q)
	if mayForward && !sendsItself {
		if status := h.forwardWeb(w, r, route, q, t); status != 0 {
			return status
		}
	}
	client := routes.ClientOf(w, r)
	client.Transfer, client.MayMove = t, mayForward && !cluster.Forwarded(r.Context())
	status := statusClientClosed
	got, err := h.Via.ServeWeb(r.Context(), route, client, q, func(got routes.Result) bool {
		setJobID(w.Header(), got.ID)
		status = got.Response.Status
		w, r, end := h.watchStanding(w, r, sink.Transfer{MayStand: got.Response.Standing != nil})
		defer end()
		return writeResponse(w, r, got.Response)
	})
	switch {
	case err == nil:
		return status
	case !fault.Is(err, fault.Draining):
		setJobID(w.Header(), got.ID)
		return h.viaError(w, r, cmp.Or(uploadFault(t.Upload.Finish()), err))
	case got.Movable:
		return cmp.Or(got.Move(func() int { return h.forwardWeb(w, r, route, q, t) }), statusDraining)
	case clustered && t.Upload != nil:
		return cmp.Or(h.moveUpload(w, r, route, q, t.Upload), statusDraining)
	}
	return statusDraining
}

// forwardWeb is ViaOwner for a web request.
func (h *handler) forwardWeb(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer) int {
	w, r, end := h.watchStanding(w, r, t)
	defer end()
	return h.ViaOwner(w, withSends(r, t), q, route.MaxWait)
}

// countSends returns the count of a web request's sends, which may have begun at another node.
func countSends(w http.ResponseWriter, r *http.Request) *sends.Count {
	if _, fromNode := cluster.HopOf(r); fromNode {
		return sends.Continue(w, r.Header)
	}
	return new(sends.Count)
}

// withSends returns the request to forward to its owner.
func withSends(r *http.Request, t sink.Transfer) *http.Request {
	return r.WithContext(sends.NewContext(r.Context(), t.Sends))
}

// moveUpload reads an upload that a draining node will not send, and forwards it like any other call, because git and browsers do not
// retry a 503. It returns 0 if the body is too large for that, or no peer accepts it.
func (h *handler) moveUpload(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, body *upload.Body) int {
	if body.Spent() {
		return 0
	}
	whole := *r
	whole.Body = body.Open()
	defer context.AfterFunc(r.Context(), func() { _ = whole.Body.Close() })() // the read of a broken body waits for that
	var err error
	if q.Body, err = h.readViaBody(w, &whole, route); err != nil {
		return 0
	}
	return h.ViaOwner(w, r, q, route.MaxWait)
}
