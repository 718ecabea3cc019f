package api

import (
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func offersSession(h http.Header) bool {
	return httpguts.HeaderValuesContainsToken(h["Sec-Websocket-Protocol"], protocol.Subprotocol)
}

// viaSession serves a visitor's handshake for a recorded session. Only this node knows the visitor's token, and whether a trusted
// proxy has sent the request.
func (h *handler) viaSession(w http.ResponseWriter, r *http.Request, route *routing.Route) int {
	q, err := routing.NewRequest(r, route, "")
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	if entry := accesslog.EntryOf(r.Context()); entry != nil {
		entry.User = q.UserID
	}
	params, query := sitesession.SplitQuery(r.URL.RawQuery)
	target := url.URL{Path: r.URL.Path, RawPath: routing.EscapeRawPath(r.URL.RawPath), RawQuery: query}
	tokenUser := caller.User(r.Context())
	site := &sitesession.Site{Route: route.Name, Target: target.RequestURI(), Header: siteHeader(r.Header), Visitor: route.VisitorOf(r, tokenUser)}
	if sitesession.IsNamed(params) {
		site.Login = sitesession.Login{Path: route.LoginPath, Field: route.LoginField}
		var atPath bool
		site.Address, atPath = route.SessionAddress(r, params.Get(protocol.ParamSessionID), tokenUser)
		site.Inbox = atPath && route.SessionBackend == protocol.BackendNone
	}
	site.Scope, site.HasLogin = route.SessionScope(r, site, tokenUser)
	site.Header.Set("X-Aqueduct-User-ID", q.UserID)

	handshake := r.WithContext(r.Context())
	handshake.URL = &url.URL{Path: sitesession.PeerPath, RawQuery: params.Encode()}
	return h.serveSession(w, handshake, site)
}

// sessionRoute returns the route for the sessions that other nodes bridge to this one.
func (h *handler) sessionRoute() mux.Route {
	rt := h.declare("GET "+sitesession.PeerPath, mux.Peer, func(w http.ResponseWriter, r *http.Request) int {
		site := sitesession.FromPeer(r.Header)
		if !h.fromNode(r) || site.Route == "" { // a node without tokens has no token check
			return h.rejectVia(w, r, &statusError{http.StatusForbidden, "only other nodes may use this route"})
		}
		site.Header = siteHeader(r.Header)
		return h.serveSession(w, r, site)
	})
	rt.BackendAuth, rt.Browser = true, mux.WebSocket
	return rt
}

// serveSession counts a session's socket like any other at a port, and passes the handshake to the session code.
func (h *handler) serveSession(w http.ResponseWriter, r *http.Request, site *sitesession.Site) int {
	_, release, err := h.Via.AdmitSocket(r.Context(), true, site.Visitor)
	if err != nil {
		return h.rejectVia(w, r, err)
	}
	site.Limits, site.Release, site.Dial = h.Via.SessionLimits(), release, h.routeDialer(site)
	h.WebSocket.ServeHTTP(w, r.WithContext(sitesession.NewContext(r.Context(), site)))
	if site.Release != nil {
		site.Release()
	}
	return site.Status
}

// siteHeader returns the headers of a handshake that belong to neither its connection nor its hop between nodes.
func siteHeader(from http.Header) http.Header {
	header := make(http.Header, len(from))
	for name, values := range httpcopy.EndToEnd(from) {
		if !strings.HasPrefix(name, "Sec-Websocket-") && !strings.HasPrefix(name, aquiferPrefix) {
			header[name] = values
		}
	}
	return header
}
