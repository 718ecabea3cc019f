// Package mux declares the HTTP routes of a node and the access that each route requires.
//
// Every route of a node is a [Route] in one table. The node builds its mux from the table, so no route bypasses the token check.
package mux

import (
	"net/http"
	"strings"
)

// Access is the credential that a route requires when tokens are configured. Without tokens, the client's network decides.
type Access uint8

// A request that another node has signed with the peer secret satisfies every Access.
const (
	// Admin requires an admin token. Admin is the zero value, so a route is closed unless it is declared otherwise.
	Admin Access = iota
	// API requires an API token or an admin token.
	API
	// Peer requires a peer signature. No token is sufficient.
	Peer
	// Open requires no token.
	Open
	// Monitor is like API, but needs no token from a trusted network.
	Monitor
	// Anyone requires neither a token nor a trusted network. It is for probes, and for what webhook receivers call.
	Anyone
)

// String returns the name of the access level.
func (a Access) String() string {
	return [...]string{"admin", "api", "peer", "open", "monitor", "anyone"}[a]
}

// UserScope says how a route confines a request with a user token to the data of that user.
//
// The node that the client calls does all of it. Other nodes get an ordinary request that concerns only that user, so they need
// not know user tokens.
type UserScope uint8

const (
	// NoUser rejects user tokens. It is the zero value, so a route is closed to them unless it is declared otherwise.
	NoUser UserScope = iota
	// UserParam is for a route that shows only what belongs to its parameter user_id. The token check sets that parameter.
	UserParam
	// UserHeader is for a route that takes its user from X-Aqueduct-User-ID. The token check sets that header.
	UserHeader
	// UserSession is for a route about the session in its parameter session_id. The token check adds the user's prefix to the ID.
	UserSession
	// UserInHandler is for a route whose handler confines the request itself, to the result of auth.User.
	UserInHandler
)

// Browser says how web browsers use a route. See package crosssite.
type Browser uint8

const (
	// SameOrigin is for routes that only the node's own pages and allowed origins may call. Any page may link to them.
	SameOrigin Browser = iota
	// Public is for a route that changes nothing and shows nothing about jobs.
	Public
	// Relay is for routes that send a request to a target and respond with its content.
	Relay
	// WebSocket is for a handshake whose handler checks the Origin itself.
	WebSocket
)

// AdminHeader is set on a request to a route with MarkAdmin if the client has presented an admin token, here or at a peer.
const AdminHeader = "X-Aqueduct-Admin"

// Route is one HTTP route of a node.
type Route struct {
	// Pattern is an http.ServeMux pattern, such as "GET /jobs/{id}".
	Pattern string
	Access  Access
	// User says whether and how the route serves user tokens, whatever its Access. An open route ignores tokens.
	User    UserScope
	Browser Browser
	// AdminIf reports whether a request to an API route requires an admin token. AdminIf may be nil.
	AdminIf func(*http.Request) bool
	// BackendAuth marks a route whose Authorization header belongs to the backend. The node neither reads nor removes that
	// header, and the client sends its token in X-Aqueduct-Token.
	BackendAuth bool
	// MarkAdmin marks a route with BackendAuth that also takes the node's token as an API key, and whose handler gets AdminHeader.
	MarkAdmin bool
	// RawPath marks a route that receives paths as the client sent them, whereas http.ServeMux redirects a path with "//" or
	// "..". Pattern must then be a path prefix without a method or a wildcard, such as "/via/".
	RawPath bool
	// SDKErrors marks a route whose errors have the form of package sdkerror.
	SDKErrors bool
	// Waits marks a route whose response may wait for a job. Relay and WebSocket imply it.
	Waits bool
	// Submits marks a route that accepts jobs. A client outside the trusted networks gets the 503 of a draining node there,
	// because gateways and control planes keep a job only after that rejection.
	Submits bool
	// Redacted, if it is not nil, serves the requests that would be rejected for their token or their network.
	Redacted http.Handler
	// Handler never sees the node's token.
	Handler http.Handler
}

// ListsAllUsers is the Route.AdminIf of a route that shows all users unless its parameter user_id names one.
func ListsAllUsers(r *http.Request) bool { return r.URL.Query().Get("user_id") == "" }

// New returns a handler that serves routes. Like http.ServeMux.Handle, New panics if two patterns conflict.
func New(routes []Route) http.Handler {
	m := http.NewServeMux()
	var raw []Route
	for _, rt := range routes {
		m.Handle(rt.Pattern, rt.Handler)
		if rt.RawPath {
			raw = append(raw, rt)
		}
	}
	if len(raw) == 0 {
		return m
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, rt := range raw {
			if strings.HasPrefix(r.URL.Path, rt.Pattern) {
				r.Pattern = rt.Pattern
				rt.Handler.ServeHTTP(w, r)
				return
			}
		}
		m.ServeHTTP(w, r)
	})
}
