package ports

import (
	"maps"
	"net"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/forwarded"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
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
	// Dialed reports whether the node itself has opened a connection, given the addresses of its ends.
	Dialed func(from, to string) bool
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if address, ok := r.Context().Value(addressKey{}).(string); ok {
		h.servePort(w, r, h.Routes()[h.Ports.routeAt(address)])
		return
	}
	if name := forwarded.WellKnownRoute(r.URL.Path); name != "" && h.Routes()[name] != nil {
		r = r.Clone(r.Context())
		addPrefix(r, name)
	}
	h.API.ServeHTTP(w, r)
}

func (h *Handler) servePort(w http.ResponseWriter, r *http.Request, route *routing.Route) {
	switch {
	case route == nil: // the connection is older than a reload
		w.Header().Set("Connection", "close")
		reject(w, http.StatusMisdirectedRequest, "no route listens at this address any more")
	case r.URL.Path != "" && r.URL.Path[0] != '/':
		reject(w, http.StatusBadRequest, "the path must start with a slash")
	case !route.HasKeys:
		h.Via.ServeHTTP(w, underRoute(r, route))
	case h.isOwn(r): // a job, a webhook or a pool's member would otherwise pass for a loopback client
		reject(w, http.StatusForbidden, "the route "+route.Name+" has API keys, so its port does not serve the node's own requests")
	default:
		h.SameSiteVia.ServeHTTP(w, underRoute(r, route))
	}
}

func (h *Handler) isOwn(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && h.Dialed(r.RemoteAddr, local.String())
}

// underRoute returns the request under /via/ that a request to a route's port stands for.
func underRoute(r *http.Request, route *routing.Route) *http.Request {
	r = forwarded.Mark(r)
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool {
		ignored := route.Anonymous && routing.IsNodeHeader(name)
		dropped := ignored || isPeerHeader(name)
		return name != forwarded.Header && dropped
	})
	addPrefix(r, route.Name)
	return r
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

func reject(w http.ResponseWriter, status int, message string) {
	httpjson.Write(w, status, sdkerror.New(sdkerror.Detail{Message: message}))
}
