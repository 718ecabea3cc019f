package auth

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// proxyHeaders show that a request has passed a reverse proxy. The last is in every job and webhook that a node sends, so that a remote
// client cannot have the node call its own route.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "X-Aqueduct-Total-Jobs"}

// proxyHeaderOf returns one of the proxyHeaders that r has, or "".
func proxyHeaderOf(r *http.Request) string {
	for _, name := range proxyHeaders {
		if r.Header[name] != nil {
			return name
		}
	}
	return ""
}

// admitNamed is admit for a client's request to a named route. Only a request that passes it for a route with API keys has
// routing.KeyPlacesHeader, without which a backend's API key is never sent.
func (g *Guard) admitNamed(rt mux.Route, r *http.Request) (admitted *http.Request, e *rejection) {
	if r.Header[routing.KeyPlacesHeader] != nil || r.Header[mark.Header] != nil {
		r = r.Clone(r.Context())
		delete(r.Header, routing.KeyPlacesHeader)
		delete(r.Header, mark.Header)
	}
	r = g.withPasswordAsToken(r)
	route := g.routes().Of(r.URL.Path)
	switch {
	case route == nil:
		return g.check(rt, r)
	case route.HasKeys:
		admitted, e = g.admitToKeys(rt, route, r)
	case route.Anonymous && forwarded.AtPort(r.Context()):
		admitted = r
	default:
		admitted, e = g.check(rt, r)
	}
	if e == nil {
		namesUser := r.Header.Get(userHeader) != "" || r.Header.Get(userAlias) != ""
		admitted = g.markIsolation(rt, route, admitted, namesUser)
	}
	return admitted, e
}

// admitToKeys checks a request to a route with API keys, on which the client's API key is its token.
func (g *Guard) admitToKeys(rt mux.Route, route *routing.Route, r *http.Request) (*http.Request, *rejection) {
	r, taken := route.TakeClientKeys(r, g.isToken)
	if !g.enabled() {
		if why := whyNotLocal(r); why != "" {
			return r, forbidden("the route %s has API keys, so a node without tokens serves it only to loopback clients, but %s; "+
				"set AQUIFER_USER_TOKENS or AQUIFER_API_TOKENS, and use a token as the API key", route.Name, why)
		}
	}
	if len(taken.Keys) > 0 && tokenOf(r.Header, true) == "" {
		r.Header.Set(tokenHeader, taken.Keys[max(slices.IndexFunc(taken.Keys, g.isToken), 0)]) // some SDKs add a placeholder
	}
	r, e := g.check(rt, r)
	switch {
	case e != nil && e.reason != reasonForbidden:
		e.message = fmt.Sprintf("the API key must be a token of this node, because the route %s has API keys of its own", route.Name)
	case e == nil && caller.User(r.Context()) == "":
		r.Header.Set(userHeader, taken.User)
	}
	return r, e
}

// whyNotLocal returns what shows that a request does not come from a program on the node's host, or "".
func whyNotLocal(r *http.Request) string {
	if _, inProcess := r.Context().Value(grantKey{}).(mux.Access); inProcess {
		return ""
	}
	if from, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || !from.Addr().IsLoopback() {
		return "the request came from " + r.RemoteAddr
	}
	if name := proxyHeaderOf(r); name != "" {
		return "the request has the header " + name + " of a proxy"
	}
	if httpcopy.IsWebSocket(r.Header) && r.Header.Get(protocol.HeaderSessionID) != "" { // a node's /websocket sends it
		return "the handshake has the header " + protocol.HeaderSessionID + " of a proxy"
	}
	if origin := r.Header.Get("Origin"); isRemotePage(origin) { // AQUIFER_ALLOWED_ORIGINS may allow every site
		return fmt.Sprintf("the request came from a page of %.128q", origin)
	}
	return ""
}

// isRemotePage reports whether an Origin may be that of a web page from another host. A desktop application has a scheme of its own.
func isRemotePage(origin string) bool {
	u, err := url.Parse(origin)
	if err != nil || origin == "null" {
		return true
	}
	addr, _ := netip.ParseAddr(u.Hostname())
	local := addr.IsLoopback() || strings.HasSuffix("."+u.Hostname(), ".localhost")
	return !local && (u.Scheme == "http" || u.Scheme == "https")
}
