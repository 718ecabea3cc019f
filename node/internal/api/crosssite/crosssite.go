// Package crosssite keeps web pages of other sites from using a node through their visitor's browser. See docs/operate/security.md.
//
// A page has three ways to try: a cross-origin request, a DNS name of its own that it points at the node (DNS rebinding), and
// HTML that the node relays from a target. Requests of other programs are not checked.
//
// Following a link is allowed, unless it leads to /via/. A browser's request to /via/ without an Origin, as an img tag sends it, is
// rejected if it uses plain HTTP and an address other than loopback, unless it has a token or an X-Aqueduct header. A program that
// sends a browser's headers counts as a browser.
package crosssite

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/network/origin"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Guard rejects cross-site browser requests. The zero value allows only the node's own origin.
type Guard struct {
	// Origins lists other origins whose pages may use the node. "*" allows all.
	Origins []string
	// Hosts lists the node's public DNS names in lower case. "*" allows all.
	Hosts []string
	// TokenRequired turns off the checks that a token makes unnecessary, because a browser never adds a token by itself.
	TokenRequired bool
}

// Header values that all relayed responses share. A sandboxed document runs no script and has no origin.
var sandbox, noSniff = []string{"sandbox"}, []string{"nosniff"}

// Protect returns a copy of routes whose handlers respond with 403 to a cross-site request.
func (g Guard) Protect(routes []mux.Route) []mux.Route {
	protected := slices.Clone(routes)
	for i, rt := range routes {
		protected[i].Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if why := g.check(rt.Browser, r); why != "" {
				reject(w, rt, why)
				return
			}
			if rt.Browser == mux.Relay {
				w.Header()["Content-Security-Policy"], w.Header()["X-Content-Type-Options"] = sandbox, noSniff
			}
			rt.Handler.ServeHTTP(w, r)
		})
	}
	return protected
}

// RemoveSandbox removes the headers that Protect adds to a relayed response. A route's own port is not the node's origin.
func RemoveSandbox(h http.Header) {
	delete(h, "Content-Security-Policy")
	delete(h, "X-Content-Type-Options")
}

// check returns the reason to reject r, or "".
func (g Guard) check(use mux.Browser, r *http.Request) string {
	origin := r.Header.Get("Origin")
	hop, forwarded := cluster.HopOf(r)
	switch {
	case hop.Sealed, use == mux.Public, origin != "" && allows(g.Origins, origin):
		return ""
	case !g.TokenRequired && mayBeRebound(use, r) && !g.ownsName(hostOf(r)):
		return fmt.Sprintf("a browser's Host must be an address, a local name or in AQUIFER_ALLOWED_HOSTS, got %.128q", r.Host)
	case forwarded: // the first node has checked the origin, and only a same-origin page can add a peer's headers
		return ""
	case use == mux.WebSocket, use == mux.SameOrigin && r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document":
		return ""
	case crossOrigin(r) && origin != "":
		return fmt.Sprintf("Origin must be the node's own origin or in AQUIFER_ALLOWED_ORIGINS, got %.128q", origin)
	case crossOrigin(r):
		return fmt.Sprintf("a browser's request must come from the node's own origin, got Sec-Fetch-Site %.32q", r.Header.Get("Sec-Fetch-Site"))
	case use == mux.Relay && !g.TokenRequired && hidesInitiator(r):
		return "a request with a browser's headers must have an Origin or an X-Aqueduct-* header, such as X-Aqueduct-User-ID"
	default:
		return ""
	}
}

func allows(list []string, value string) bool {
	return slices.ContainsFunc(list, func(allowed string) bool { return allowed == "*" || strings.EqualFold(allowed, value) })
}

// ownsName reports whether host is allowed, or is a name that nobody can register in the public DNS.
func (g Guard) ownsName(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || !strings.Contains(host, ".") || allows(g.Hosts, host) {
		return true
	}
	return slices.ContainsFunc([]string{".localhost", ".local", ".internal", ".home.arpa", ".svc", ".flycast"}, func(suffix string) bool {
		return strings.HasSuffix(host, suffix)
	})
}

func hostOf(r *http.Request) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: r.Host}).Hostname()), ".")
}

// crossOrigin applies the standard library's check to every method, because a GET can create a job too.
func crossOrigin(r *http.Request) bool {
	if r.Header["Origin"] == nil && r.Header["Sec-Fetch-Site"] == nil { // the check would allow it, but allocates
		return false
	}
	var origins http.CrossOriginProtection
	rejects := func(host string) bool {
		return origins.Check(&http.Request{Method: http.MethodPost, Host: host, Header: r.Header}) != nil
	}
	return rejects(r.Host) && rejects(origin.TrimDefaultPort(r.Host))
}

// mayBeRebound reports whether r may come from a page whose own name leads to the node. Such a page cannot use HTTPS, because the
// node has no certificate for that name.
func mayBeRebound(use mux.Browser, r *http.Request) bool {
	h := r.Header
	page, site := h.Get("Origin"), h.Get("Sec-Fetch-Site")
	switch {
	case r.TLS != nil:
		return false
	case use == mux.WebSocket: // some libraries send an Origin too, but a page cannot set any header of a handshake
		return origin.Equal(page, "http://"+r.Host) && browserAgent(h) && h.Get(protocol.HeaderUpstreamURL) == ""
	case strings.HasPrefix(page, "https://"), site != "" && (h["X-Forwarded-For"] != nil || h["X-Forwarded-Proto"] != nil || h["Forwarded"] != nil):
		return false // a gateway has terminated TLS
	default:
		return page != "" || site != "" || browserAgent(h) || browserDefaults(h)
	}
}

// hidesInitiator reports whether r is a browser's request that does not tell which site caused it, as for an <img>. Browsers send
// Sec-Fetch-Site only to HTTPS and loopback origins. A page of another origin cannot add a custom header without a preflight.
func hidesInitiator(r *http.Request) bool {
	h := r.Header
	if h["Origin"] != nil || h["Sec-Fetch-Site"] != nil || !browserAgent(h) || !browserDefaults(h) {
		return false
	}
	for name := range h {
		if strings.HasPrefix(name, "X-Aqueduct-") || strings.HasPrefix(name, "X-Aquifer-") {
			return false
		}
	}
	host := hostOf(r)
	return r.TLS == nil && host != "localhost" && host != "127.0.0.1" && host != "::1"
}

// browserAgent reports whether User-Agent names a browser engine. "Mozilla" would also match PowerShell and monitoring services.
func browserAgent(h http.Header) bool { return strings.Contains(h.Get("User-Agent"), "Gecko") }

// browserDefaults recognizes a browser by the headers that a script cannot remove, whereas some browsers let it replace User-Agent.
// Node.js sends the same headers, but adds Sec-Fetch-Mode, which a browser never sends without Sec-Fetch-Site.
func browserDefaults(h http.Header) bool {
	encodings := h.Get("Accept-Encoding") // "identity" in a range request
	return h["Accept-Language"] != nil && h["Sec-Fetch-Mode"] == nil && (strings.Contains(encodings, "deflate") || strings.Contains(encodings, "identity"))
}

func reject(w http.ResponseWriter, rt mux.Route, why string) {
	var body any = map[string]string{"error": why}
	if rt.SDKErrors {
		body = sdkerror.New(sdkerror.Detail{Message: why})
	}
	httpjson.Write(w, http.StatusForbidden, body)
}
