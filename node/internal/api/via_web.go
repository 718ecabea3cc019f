package api

import (
	"cmp"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/carry"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// serveWeb serves a web request at its route's owner, or at the next owner if this node starts to drain meanwhile.
func (h *handler) serveWeb(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer) int {
	if t.Upload != nil {
		return h.serveUpload(w, r, route, q, t)
	}
	t.InPlaceOfOwner = h.SendsItself != nil && h.SendsItself(r, q)
	return h.placeWeb(w, r, route, q, t)
}

// placeWeb is serveWeb for a request that is no upload.
func (h *handler) placeWeb(
	w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer,
) int {
	if h.ViaOwner != nil && !t.InPlaceOfOwner {
		if status := h.forwardWeb(w, r, route, q, t); status != 0 {
			return status
		}
	}
	unsent := keepUnsent(q)
	got, status, err := h.runWeb(w, r, route, q, t)
	switch {
	case err == nil:
		return status
	case got.Yields:
		t.InPlaceOfOwner = false
		unsent.restore(r, q, got)
		return got.Move(func() int { return h.placeWeb(w, r, route, q, t) })
	case !fault.Is(err, fault.Draining):
		setJobID(w.Header(), got.ID)
		return h.viaError(w, r, err)
	case got.Movable:
		return cmp.Or(got.Move(func() int { return h.forwardWeb(w, r, route, q, t) }), statusDraining)
	}
	return statusDraining
}

// runWeb runs a web request on this node. The client has got a response with status, unless there is an error.
func (h *handler) runWeb(
	w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer,
) (got routes.Result, status int, err error) {
	client := routes.ClientOf(w, r)
	t.Interim, t.Private = httpcopy.NewInterim(w, relay.IsNodeState), route.Proxies.PrivateConn(r)
	client.Transfer, client.MayMove = t, h.ViaOwner != nil && t.Upload == nil && !cluster.Forwarded(r.Context())
	if a, repeat := h.beginAnswer(r, q, t.Upload != nil); repeat {
		status, err = h.joinAnswer(w, r, a)
		return got, status, err
	} else if a != nil {
		client.Answer = a
		return h.runAnswer(w, r, route, q, client)
	}
	status = statusClientClosed
	got, err = h.Via.ServeWeb(r.Context(), route, client, q, func(got routes.Result) bool {
		setJobID(w.Header(), got.ID)
		status = got.Response.Status
		w, r, end := h.watchStanding(w, r, sink.Transfer{MayStand: got.Response.Standing != nil})
		defer end()
		return writeResponse(w, r, got.Response)
	})
	return got, status, err
}

// forwardWeb is ViaOwner for a web request.
func (h *handler) forwardWeb(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer) int {
	w, r, end := h.watchStanding(w, r, t)
	defer end()
	return h.offerVia(w, withSends(r, t), carry.Call{Route: route, Request: q, Transfer: t})
}

// countSends returns the count of a web request's sends, which may have begun at another node.
func countSends(w http.ResponseWriter, r *http.Request) *sends.Count {
	if _, fromNode := cluster.HopOf(r); fromNode {
		return sends.Continue(w, r)
	}
	return new(sends.Count)
}

// withSends returns the request to forward to its owner.
func withSends(r *http.Request, t sink.Transfer) *http.Request {
	return r.WithContext(sends.NewContext(r.Context(), t.Sends))
}
