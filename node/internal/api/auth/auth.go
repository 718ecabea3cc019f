// Package auth decides who may use a node: by its API, admin and user tokens, or else by the client's network. See
// docs/operate/security.md.
//
// A request is authenticated once, by the node that the client calls. That node removes the token, and signs the requests that
// it sends to other nodes with the peer secret.
//
// Without tokens, a submission from an untrusted network gets 503 with the node state draining instead of 403, because gateways and
// control planes keep a job only after that response. /ready, /health and the L8 endpoints serve any network. With tokens, so do
// /openapi.json, the console's files and the A2A agent card. A user token's WebSocket session "chat" appears to the backend and to
// operators as "user:ada:chat".
package auth

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// Config configures a Guard.
type Config struct {
	// Tokens returns the tokens that are valid now. If Tokens is nil, the Guard admits loopback and Networks.
	Tokens func() *Tokens
	// Networks are the trusted networks. Beside tokens, they open only the routes with the access mux.Monitor.
	Networks Networks
	// FromPeer reports whether a request carries a verified peer signature.
	FromPeer func(*http.Request) bool
	// FromUnsignedPeer reports whether a request says that it is from another node, in a fleet without a peer secret.
	// It may be nil.
	FromUnsignedPeer func(*http.Request) bool
	// Routes returns the named routes that are valid now. It may be nil if the node serves none.
	Routes func() routing.Table
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
	// Logger may be nil.
	Logger *slog.Logger
}

// Guard enforces the access level of routes. It is safe for concurrent use.
type Guard struct {
	tokens   func() *Tokens
	fromPeer func(*http.Request) bool
	routes   func() routing.Table
	rejected *prometheus.CounterVec

	fromUnsignedPeer func(*http.Request) bool

	networks   Networks
	logger     *slog.Logger
	networkLog ratelog.Limiter
}

// New returns a Guard.
func New(c Config) *Guard {
	return &Guard{
		tokens: c.Tokens, fromPeer: c.FromPeer, fromUnsignedPeer: c.FromUnsignedPeer, routes: c.Routes,
		networks: c.Networks, logger: cmp.Or(c.Logger, slog.New(slog.DiscardHandler)),
		rejected: promauto.With(c.Registerer).NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_auth_rejected_total",
			Help: "Requests rejected for their token or their network, by route and reason: missing, invalid, forbidden, network.",
		}, []string{"route", "reason"}),
	}
}

func (g *Guard) enabled() bool { return g.tokens != nil }

// Protect returns a copy of routes whose handlers check the client, and remove the node's token.
func (g *Guard) Protect(routes []mux.Route) []mux.Route {
	protected := make([]mux.Route, len(routes))
	for i, rt := range routes {
		protected[i] = rt
		protected[i].Handler = g.protect(rt)
	}
	return protected
}

func (g *Guard) protect(rt mux.Route) http.Handler {
	handler := rt.Handler
	// Even without tokens, a token that a client sends must not be passed on to a backend.
	if g.enabled() || rt.BackendAuth {
		handler = g.handler(rt)
	}
	if g.enabled() || rt.Access == mux.Anyone {
		return handler
	}
	return g.onlyTrusted(rt, handler)
}

func (g *Guard) handler(rt mux.Route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, e := g.admit(rt, r)
		if e != nil && rt.Redacted != nil {
			rt.Redacted.ServeHTTP(w, r)
			return
		}
		if e != nil {
			g.reject(w, r, rt, e)
			return
		}
		if rt.MarkAdmin && !g.fromPeer(r) {
			r = r.Clone(r.Context())
			r.Header.Del(mux.AdminHeader)
			if granted, e := g.grantOf(rt, r); e == nil && granted.Access == mux.Admin {
				r.Header.Set(mux.AdminHeader, "true")
			}
		}
		if rt.Browser == mux.Relay {
			selectTokenSubprotocol(w.Header(), r.Header)
		}
		if rt.Pattern == routing.Prefix && startsUpload(r.Header) && g.isToken(tokenOf(r.Header, true)) {
			w = uploadSigner{w, r}
		}
		rt.Handler.ServeHTTP(w, g.withoutToken(r, rt.BackendAuth))
	})
}

// admit returns the request for the route's handler, or a rejection.
func (g *Guard) admit(rt mux.Route, r *http.Request) (*http.Request, *rejection) {
	switch {
	case rt.Access == mux.Open, rt.Access == mux.Anyone, g.fromPeer(r):
		return r, nil
	case rt.Access == mux.Monitor:
		return g.admitMonitor(rt, r)
	case rt.Pattern != routing.Prefix || g.routes == nil:
		return g.check(rt, r)
	case strings.Contains(r.URL.RawQuery, signatureParameter):
		return g.admitSigned(rt, r)
	}
	return g.admitNamed(rt, r)
}

// admitMonitor is admit for a route that shows the names of hosts, members and models.
func (g *Guard) admitMonitor(rt mux.Route, r *http.Request) (*http.Request, *rejection) {
	if g.networks.scrapes(r) {
		return r, nil
	}
	rt.Access = mux.API
	r, e := g.check(rt, r)
	if e != nil && e.reason == reasonMissing {
		e.message += ", unless the client is in " + NetworksVariable + " and connects without a proxy"
	}
	return r, e
}

func (g *Guard) reject(w http.ResponseWriter, r *http.Request, rt mux.Route, e *rejection) {
	g.rejected.WithLabelValues(rt.Pattern, e.reason).Inc()
	if rt.SDKErrors {
		mux.DiscardBody(w, r)
	}
	e.write(w, r, rt)
}

// grantOf returns what a client's request may do.
func (g *Guard) grantOf(rt mux.Route, r *http.Request) (Role, *rejection) {
	if access, ok := r.Context().Value(grantKey{}).(mux.Access); ok {
		return Role{Access: access, User: caller.User(r.Context())}, nil
	}
	token := tokenOf(r.Header, rt.BackendAuth)
	if token == "" && rt.MarkAdmin {
		token = g.tokenAsAPIKey(r.Header)
	}
	if token == "" && rt.Pattern == routing.Prefix { // a team's own servers need no API key, so its SDKs carry the users' tokens there
		if granted, ok := g.roleOf(g.tokenAsAPIKey(r.Header)); ok && granted.User != "" {
			return granted, nil
		}
		return Role{Access: mux.Open}, &rejection{reasonMissing, "a token is required, and the API key is not one of this node's user tokens; " +
			"API and admin tokens go in " + tokenHeader}
	}
	if token == "" {
		return Role{Access: mux.Open}, missingToken(rt.BackendAuth)
	}
	if granted, ok := g.roleOf(token); ok {
		return granted, nil
	}
	return Role{Access: mux.Open}, &rejection{reason: reasonInvalid, message: "the token is not valid"}
}

// check authorizes the token of a client's request.
func (g *Guard) check(rt mux.Route, r *http.Request) (*http.Request, *rejection) {
	if !g.enabled() {
		return r, nil
	}
	switch granted, e := g.grantOf(rt, r); {
	case e != nil:
		return r, e
	case rt.Access == mux.Peer:
		return r, forbidden("only other nodes may use this route")
	case granted.User != "":
		return confine(rt, r, granted.User)
	case granted.Access == mux.Admin:
		return r.WithContext(caller.AsAdmin(r.Context())), nil
	case rt.Access != mux.API:
		return r, forbidden("this route requires an admin token, got an API token")
	case rt.AdminIf != nil && rt.AdminIf(r):
		return r, forbidden("a request that covers all users requires an admin token, got an API token")
	default:
		return r, nil
	}
}

// roleOf returns the role of a token, or false for an unknown token.
func (g *Guard) roleOf(token string) (Role, bool) {
	if !g.enabled() {
		return Role{}, false
	}
	return g.tokens().Role(token)
}

type grantKey struct{}

// Grant returns a handler whose requests have the given access, mux.API or mux.Admin, without a token. Grant is for
// callers inside the node's process. A request whose context has a User is confined to that user.
func Grant(next http.Handler, access mux.Access) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), grantKey{}, access)))
	})
}

// The values of the metric label reason.
const (
	reasonMissing   = "missing"
	reasonInvalid   = "invalid"
	reasonForbidden = "forbidden"
	reasonNetwork   = "network"
)

// rejection is a 401 or 403 response. The message never contains a token.
type rejection struct{ reason, message string }

func forbidden(format string, args ...any) *rejection {
	return &rejection{reasonForbidden, fmt.Sprintf(format, args...)}
}

func missingToken(backendAuth bool) *rejection {
	if backendAuth {
		return &rejection{reasonMissing, "a token is required in " + tokenHeader + "; on this route, Authorization belongs to the backend"}
	}
	return &rejection{reasonMissing, "a token is required in Authorization: Bearer or in " + tokenHeader}
}

// write sends the rejection with the challenge of RFC 6750, section 3.
func (e *rejection) write(w http.ResponseWriter, r *http.Request, rt mux.Route) {
	status, challenge := http.StatusUnauthorized, `Bearer realm="aquifer"`
	switch e.reason {
	case reasonInvalid:
		challenge += `, error="invalid_token"`
	case reasonForbidden, reasonNetwork:
		status, challenge = http.StatusForbidden, challenge+`, error="insufficient_scope"`
	}
	if rt.Pattern == routing.Prefix && needsBasicChallenge(r) {
		challenge = `Basic realm="aquifer"`
	}
	w.Header().Set("WWW-Authenticate", challenge)
	if rt.SDKErrors {
		sdkerror.Write(w, r, status, sdkerror.Detail{Message: e.message})
		return
	}
	httpjson.Error(w, status, e.message)
}
