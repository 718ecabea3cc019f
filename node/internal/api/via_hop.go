package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// relayRoute returns a route on which another node passes on a client's request to a named route.
func (h *handler) relayRoute(pattern string, serve endpoint) mux.Route {
	rt := h.declare(pattern, mux.Peer, serve)
	rt.BackendAuth, rt.RawPath, rt.SDKErrors, rt.Browser = true, true, true, mux.Relay
	return rt
}

// viaHop serves a call that another region has sent to a named route.
func (h *handler) viaHop(w http.ResponseWriter, r *http.Request) int {
	if !h.fromNode(r) { // a node without tokens has no token check
		return h.rejectVia(w, r, &statusError{http.StatusForbidden, "only other nodes may use this route"})
	}
	w.Header().Set(hop.DeclinedHeader, "true") // until the call may have been executed
	r, envelope, err := hop.Open(r)
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	if forwarded.In(r.Header) {
		crosssite.RemoveSandbox(w.Header())
	}
	return h.admitVia(w, r, false, func(w http.ResponseWriter, r *http.Request) int { return h.serveHop(w, r, envelope) })
}

func (h *handler) fromNode(r *http.Request) bool {
	_, isHop := cluster.HopOf(r)
	return isHop && (h.Internal == nil || h.Internal(r))
}

// serveHop is serveVia for a hop. The call goes on to its route's owner, but not to its user's: the sender has chosen this node for
// its load.
func (h *handler) serveHop(w http.ResponseWriter, r *http.Request, e hop.Envelope) int {
	route, s, transfer, err := h.viaSubmission(w, r)
	if err == nil && route.HasKeys && !routing.UsesBackendKeys(s.Request) {
		err = &statusError{http.StatusForbidden, "the route has API keys in region " + h.Region + ", but not in the region of the call"}
	}
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	w, r, end := h.watchStanding(w, r, transfer)
	defer end()
	e.Apply(s.Request)
	header := w.Header()
	if list := h.Via.ModelList(r.Context(), route, s.Request); list != nil {
		h.markServed(header)
		return writeJSON(w, http.StatusOK, json.RawMessage(list))
	}
	if access, _ := mark.Of(s.Request); route.Isolates() && (access == "" || access.IsLenient()) {
		err = &statusError{http.StatusForbidden, "the route has isolate_users in region " + h.Region + ", but not in the region of the call"}
		return h.viaError(w, r, err)
	}
	if status := h.forwardHop(w, withSends(r, transfer), route, s.Request); status != 0 {
		return status
	}
	links := h.Via.RewriteLinks(w, hop.LinkBase(r), route, s.Request.URL)
	defer links.Close()
	w = links
	client := routes.ClientOf(w, r)
	client.Transfer = transfer
	route, client = routes.ForHop(route, client, e)
	return h.runHop(w, r, route, client, s)
}

// runHop runs the call of another region on this node.
func (h *handler) runHop(w http.ResponseWriter, r *http.Request, route *routing.Route, client routes.Client, s intake.Submission) int {
	if !s.Request.Web {
		got, err := h.Via.Do(r.Context(), route, client, s)
		if err != nil {
			return h.hopError(w, r, route, got, err)
		}
		h.markHop(w.Header(), route, !got.NotExecuted(nil))
		return writeViaResponse(w, r, got)
	}
	status := statusClientClosed
	client.Transfer.Interim = httpcopy.NewInterim(w, relay.IsNodeState)
	got, err := h.Via.ServeWeb(r.Context(), route, client, s.Request, func(got routes.Result) bool {
		h.markHop(w.Header(), route, !got.NotExecuted(nil))
		status = got.Response.Status
		return writeResponse(w, r, got.Response)
	})
	if err != nil {
		return h.hopError(w, r, route, got, err)
	}
	return status
}

// hopError is viaError for a hop that this node has run.
func (h *handler) hopError(w http.ResponseWriter, r *http.Request, route *routing.Route, got routes.Result, err error) int {
	if fault.Is(err, fault.NotFound) { // the sender recognizes this code, as it does a backend's
		h.markHop(w.Header(), route, true)
		detail := sdkerror.Detail{Code: "model_not_found", Message: apiwire.AsFault(err).Detail}
		return writeJSON(w, http.StatusNotFound, sdkerror.New(detail))
	}
	maybeExecuted := !got.NotExecuted(err)
	h.markHop(w.Header(), route, maybeExecuted)
	if maybeExecuted {
		err = withoutRetry(err)
	}
	return h.viaError(w, r, err)
}

// markHop reports the route's load to the sender of a hop, and whether this region has served the call.
func (h *handler) markHop(header http.Header, route *routing.Route, served bool) {
	header.Set(redirect.LoadHeader, hop.Loads{route.Name: h.Via.Load(route)}.String())
	if served {
		h.markServed(header)
	}
}

// forwardHop is ViaOwner for a hop. The route's owner has all of its slots, and the other region may know only this node.
func (h *handler) forwardHop(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request) int {
	concernsPeer := cluster.Forwarded(r.Context()) || h.Via.RemoteOwner(route) != ""
	if h.ViaOwner == nil || !concernsPeer {
		return 0
	}
	w.Header().Del(hop.DeclinedHeader) // the owner may execute the call
	status := h.ViaOwner(w, hop.Original(r), q, route.MaxWait)
	if status == 0 {
		w.Header().Set(hop.DeclinedHeader, "true")
	}
	return status
}

// withoutRetry replaces the error of a call that may have been executed, if the sender could take it for a rejection.
func withoutRetry(err error) error {
	_, fromTarget := errors.AsType[*routes.TargetError](err)
	switch {
	case fromTarget, fault.Is(err, fault.Conflict), errors.Is(err, context.Canceled): // unambiguous
		return err
	}
	return &routes.TargetError{Detail: apiwire.AsFault(err).Detail, MaybeExecuted: true}
}

// markServed replaces the mark of a declined hop. The nil entry keeps out a backend's header of that name.
func (h *handler) markServed(header http.Header) {
	header[hop.DeclinedHeader] = nil
	header.Set(redirect.ServedByHeader, h.Region)
}

// reportLoads adds the loads of the routes to the response to another node's probe. A node that lacks only its disk reports its sites.
func (h *handler) reportLoads(w http.ResponseWriter, r *http.Request, ready bool) {
	takesHops := h.Via != nil && h.Regions != nil && !h.Draining()
	switch {
	case !takesHops || !h.fromNode(r):
	case ready:
		w.Header().Set(redirect.LoadHeader, h.Via.LoadHeader())
	case h.ReadyForSites != nil && h.ReadyForSites() == nil:
		w.Header().Set(redirect.LoadHeader, h.Via.WebLoadHeader())
	}
}
