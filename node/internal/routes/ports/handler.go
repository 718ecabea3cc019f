package ports

import (
	"context"
	"maps"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/connlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// Handler is the outermost handler of a node. It moves the requests for a route under /via/NAME.
type Handler struct {
	Ports  *Set
	Routes func() routing.Table
	// API serves the node's own port.
	API http.Handler
	// Via checks the token of a request under /via/ and serves it. SameSiteVia first rejects a browser's cross-site request, which
	// is otherwise the backend's decision.
	Via, SameSiteVia http.Handler
	// Answers serves the paths under answers.PeerPrefix, and no others, without a token.
	Answers http.Handler
	// Dialed reports whether the node itself has opened a connection, given the addresses of its ends.
	Dialed func(from, to string) bool
	// Draining reports whether the node is shutting down. Each response then closes its connection.
	Draining func() bool
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.Draining() && r.Header["Upgrade"] == nil {
		w.Header().Set("Connection", "close") // HTTP/2 sends GOAWAY instead
	}
	if address, ok := r.Context().Value(addressKey{}).(string); ok {
		h.servePort(w, r, address)
		return
	}
	if name := forwarded.WellKnownRoute(r.URL.Path); name != "" && h.Routes()[name] != nil {
		r = r.Clone(r.Context())
		addPrefix(r, name)
	}
	h.API.ServeHTTP(w, r)
}

// ConnContext extends the context of each connection to a route's port. The server's ConnContext must call it.
func (h *Handler) ConnContext(ctx context.Context) context.Context {
	if ctx.Value(addressKey{}) == nil {
		return ctx
	}
	return (&forwarded.Conn{Dialed: h.Dialed}).Attach(ctx)
}

func (h *Handler) servePort(w http.ResponseWriter, r *http.Request, address string) {
	name, unlisted := h.Ports.routeAt(address)
	route, conn := h.Routes()[name], forwarded.ConnOf(r.Context())
	switch {
	case route == nil: // the connection is older than a reload
		w.Header().Set("Connection", "close")
		reject(w, r, http.StatusMisdirectedRequest, "no route listens at this address any more")
		return
	case r.URL.Path != "" && r.URL.Path[0] != '/':
		reject(w, r, http.StatusBadRequest, "the path must start with a slash")
		return
	case route.HasKeys && conn.IsOwn(r): // a job, a webhook or a pool's member would otherwise pass for a loopback client
		reject(w, r, http.StatusForbidden, "the route "+route.Name+" has API keys, so its port does not serve the node's own requests")
		return
	}
	if proxy, found := unlisted.Observe(route.Proxies, conn, r); found {
		h.Ports.Logger.Warn("one address forwards for many clients, which therefore count as one user; "+
			"if it is your proxy, add it to trusted_proxies (--trusted-proxies)", "route", name, "address", proxy.String())
	}
	if forwarded.ByProxy(r.Header) && route.Proxies.Trusts(conn, r) {
		connlimit.KeepIdle(r)
	}
	if route.Replay && (h.serveAnswer(w, r) || serveReplayClient(w, r)) {
		return
	}
	moveUnderRoute(r, route, conn)
	if route.Replay {
		moveMark(w, r, route)
	}
	if route.HasKeys {
		h.SameSiteVia.ServeHTTP(w, r)
	} else {
		h.Via.ServeHTTP(w, r)
	}
}

// moveUnderRoute turns a request to a route's port into the one under /via/ that it stands for. It needs no copy, because no other
// handler has seen the request.
func moveUnderRoute(r *http.Request, route *routing.Route, conn *forwarded.Conn) {
	if route.UserHeader != "" && !route.Proxies.Trusts(conn, r) {
		delete(r.Header, route.UserHeader) // the backend may rely on it too
	}
	users := r.Header[route.UserHeader]
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return !clientMaySend(route, name) })
	if len(users) > 0 {
		r.Header["X-Aqueduct-User-Id"] = users[len(users)-1:] // a proxy may have appended its value to the visitor's
	}
	route.Proxies.CorrectOrigin(conn, r)
	conn.Mark(r)
	addPrefix(r, route.Name)
}

// clientMaySend reports whether a route's port accepts a header. An anonymous client may not address the node at all.
func clientMaySend(route *routing.Route, name string) bool {
	if passesFor(name, route.UserHeader) {
		return false
	}
	if route.Anonymous {
		return !routing.IsNodeHeader(name) || name == routing.ResentHeader // which only restricts its own request
	}
	return !isPeerHeader(name) && name != answers.IDHeader
}

// passesFor reports whether a CGI or WSGI server would take a header for another, as it takes Remote_User for Remote-User.
func passesFor(name, other string) bool {
	return len(name) == len(other) && name != other && strings.EqualFold(strings.ReplaceAll(name, "_", "-"), other)
}

// isPeerHeader reports whether only nodes may send a header. They never use a route's port.
func isPeerHeader(name string) bool {
	return strings.HasPrefix(name, "X-Aquifer-Peer") || strings.HasPrefix(name, "X-Aquifer-Cluster-")
}

func addPrefix(r *http.Request, route string) {
	prefix := routing.Prefix + route
	r.URL.Path = prefix + r.URL.Path
	if r.URL.RawPath != "" {
		r.URL.RawPath = prefix + r.URL.RawPath
	}
	r.RequestURI = r.URL.RequestURI()
}

func reject(w http.ResponseWriter, r *http.Request, status int, message string) {
	sdkerror.Write(w, r, status, sdkerror.Detail{Message: message})
}
