package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// slotPrefix precedes the path of an upload in the request for its slot.
const slotPrefix = "/internal/slot"

// serveUpload streams an upload from this node. If the node drains or its backends are down, it reads an upload that is still unsent
// and passes it on like any other web request, because git and browsers do not retry.
func (h *handler) serveUpload(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, t sink.Transfer) int {
	whole := *q // an attempt changes q
	if !h.Via.FailsOver(route, t.Upload, false) {
		release, status := h.reserveSlot(w, r, route, q)
		if status != 0 {
			return status
		}
		got, status, err := h.runWeb(w, r, route, q, t)
		release()
		_, failed := errors.AsType[*routes.TargetError](err)
		switch {
		case err == nil:
			return status
		case fault.Is(err, fault.Draining):
			if h.ViaOwner == nil || h.readUpload(w, r, route, &whole, t.Upload) != nil {
				return statusDraining
			}
			return cmp.Or(h.ViaOwner(w, r, &whole, route.MaxWait), statusDraining)
		case r.Context().Err() != nil || !h.Via.FailsOver(route, t.Upload, failed):
			setJobID(w.Header(), got.ID)
			return h.viaError(w, r, cmp.Or(uploadFault(t.Upload.Finish()), err))
		}
	}
	if err := h.readUpload(w, r, route, &whole, t.Upload); err != nil {
		if fault.Is(err, fault.TooLarge) {
			err = &routes.TargetError{Detail: "the backends are down, and the upload is too large for another region", Class: job.ConnectRefused}
		}
		return h.viaError(w, r, cmp.Or(uploadFault(t.Upload.Finish()), err))
	}
	t.Upload = nil
	return h.serveWeb(w, r, route, &whole, t)
}

// readUpload reads an upload into q. It fails if an attempt has begun to send the upload.
func (h *handler) readUpload(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request, body *upload.Body) (err error) {
	whole := *r
	whole.Body = body.Open()
	defer context.AfterFunc(r.Context(), func() { _ = whole.Body.Close() })() // the read of a broken body waits for that
	q.Body, err = h.readViaBody(w, &whole, route)
	return err
}

// reserveSlot waits until the owner of a route with one URL holds a slot for an upload, unless the nodes
// divide the route's slots. status is 0 unless the client has got an error.
func (h *handler) reserveSlot(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request) (release func(), status int) {
	if h.ViaSlot == nil || h.Via.HasOwnSlots(route) || h.SendsItself(r, q) {
		return func() {}, 0
	}
	standIn := r.Clone(r.Context())
	standIn.URL.Path, standIn.URL.RawPath = slotPrefix+r.URL.Path, slotPrefix+r.URL.EscapedPath()
	standIn.Header.Set("X-Aqueduct-User-ID", q.UserID)
	return h.ViaSlot(w, standIn, q, route.MaxWait)
}

// slotRoute returns the route for the requests of reserveSlot.
func (h *handler) slotRoute() mux.Route {
	return h.relayRoute(slotPrefix+"/", func(w http.ResponseWriter, r *http.Request) int { return h.admitVia(w, r, false, h.serveSlot) })
}

// serveSlot responds with 200 once it holds a slot, and keeps that until the other node closes the connection.
func (h *handler) serveSlot(w http.ResponseWriter, r *http.Request) int {
	if !h.fromNode(r) { // a node without tokens has no token check
		return h.rejectVia(w, r, &statusError{http.StatusForbidden, "only other nodes may use this route"})
	}
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = strings.TrimPrefix(r.URL.Path, slotPrefix), strings.TrimPrefix(r.URL.RawPath, slotPrefix)
	route, s, _, err := h.viaSubmission(w, r)
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	routing.Attach(s.Request)
	s.Request.Web = true // as any upload is, whatever its path
	hop, _ := cluster.HopOf(r)
	err = h.Via.HoldSlot(r.Context(), route, s.Request, hop.From, func() {
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush() // fails only if the other node has gone
	})
	switch {
	case err == nil:
		return http.StatusOK
	case fault.Is(err, fault.Draining):
		return statusDraining
	}
	return h.viaError(w, r, err)
}
