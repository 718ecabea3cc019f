package auth

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// NetworksVariable is the setting that lists the trusted networks.
const NetworksVariable = "AQUIFER_TRUSTED_NETWORKS"

// Networks is a list of trusted networks. The TCP peer of a request decides whether it comes from one, and a header
// never grants access.
type Networks []netip.Prefix

// ParseNetworks reads addresses, CIDRs and the words "private" and "loopback". It also returns the other entries.
func ParseNetworks(entries []string) (n Networks, invalid []string) {
	for _, entry := range entries {
		ranges := entry
		switch strings.ToLower(entry) {
		case "loopback":
			ranges = "127.0.0.0/8 ::1"
		case "private": // without 100.64.0.0/10, which a carrier shares among its customers
			ranges = "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 fc00::/7"
		}
		parsed, unparsed := forwarded.ParseRanges(ranges)
		if len(parsed) == 0 || len(unparsed) > 0 {
			invalid = append(invalid, entry)
		}
		n = append(n, parsed...)
	}
	return n, invalid
}

// Admit reports whether addr is in one of the networks, or is a loopback address.
func (n Networks) Admit(addr netip.Addr) bool { return addr.IsLoopback() || n.contain(addr) }

func (n Networks) contain(addr netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// AdmitRequest reports whether a node without tokens serves the sender of r. A sender without an IP address is in the
// node's process or at a Unix socket.
func (n Networks) AdmitRequest(r *http.Request) bool {
	addr := forwarded.ParseAddr(r.RemoteAddr)
	return !addr.IsValid() || n.Admit(addr)
}

// scrapes reports whether r comes straight from a trusted network. A proxy there may forward for anyone.
func (n Networks) scrapes(r *http.Request) bool {
	return n.contain(forwarded.ParseAddr(r.RemoteAddr)) && proxyHeaderOf(r) == ""
}

// onlyTrusted returns the handler of a route on a node without tokens. A route's own port has its own rules.
func (g *Guard) onlyTrusted(rt mux.Route, next http.Handler) http.Handler {
	if rt.Submits { // an alert on an increase must see the first rejection
		g.rejected.WithLabelValues(rt.Pattern, reasonNetwork)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case g.servesWithoutToken(r):
			next.ServeHTTP(w, r)
		case rt.Redacted != nil:
			rt.Redacted.ServeHTTP(w, r)
		default:
			g.rejectNetwork(w, r, rt)
		}
	})
}

func (g *Guard) servesWithoutToken(r *http.Request) bool {
	switch {
	case g.fromPeer(r), forwarded.AtPort(r.Context()):
		return true
	case !g.networks.AdmitRequest(r):
		return false
	case len(g.networks) > 0:
		return true // the operator has chosen who may connect, which includes the clients of a proxy there
	case !forwarded.RemoteClient(r.Header).IsValid():
		return true
	}
	return g.fromUnsignedPeer != nil && g.fromUnsignedPeer(r) // a member passes on the visitors of its route's port
}

// whyNotServed returns the client of a request that servesWithoutToken has rejected, and the message for it.
func (g *Guard) whyNotServed(r *http.Request) (client netip.Addr, message string) {
	const tokens = "set AQUIFER_API_TOKENS and AQUIFER_ADMIN_TOKENS and send a token"
	if g.networks.AdmitRequest(r) {
		client = forwarded.RemoteClient(r.Header)
		return client, fmt.Sprintf("this node has no tokens, so it serves only its own machine, but a proxy has forwarded "+
			"the request from %s; on the node, %s, or, if the proxy admits only clients that you trust, set %s=loopback",
			client, tokens, NetworksVariable)
	}
	client = forwarded.ParseAddr(r.RemoteAddr)
	return client, fmt.Sprintf("this node has no tokens, so it serves only loopback and trusted networks, "+
		"but the request came from %s; on the node, add that address to %s, or %s", client, NetworksVariable, tokens)
}

func (g *Guard) rejectNetwork(w http.ResponseWriter, r *http.Request, rt mux.Route) {
	client, message := g.whyNotServed(r)
	e := &rejection{reasonNetwork, message}
	if more, ok := g.networkLog.Allow(time.Minute); ok {
		g.logger.WarnContext(r.Context(), "rejected a client outside "+NetworksVariable,
			"client", client.String(), "route", rt.Pattern, "more_since_last_time", more)
	}
	if !rt.Submits {
		g.reject(w, r, rt, e)
		return
	}
	g.rejected.WithLabelValues(rt.Pattern, e.reason).Inc()
	mux.DiscardBody(w, r)
	w.Header().Set("X-Aqueduct-Node-State", "draining")
	w.Header().Set("X-Aquifer-Node-State", "draining")
	w.Header().Set("Retry-After", "5")
	httpjson.Error(w, http.StatusServiceUnavailable, e.message)
}

// ProtectDebug is Protect for the debug port, which also serves every program on the node's machine.
func (g *Guard) ProtectDebug(routes []mux.Route) []mux.Route {
	protected := g.Protect(routes)
	for i, rt := range protected {
		protected[i].Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if whyNotLocal(r) == "" {
				routes[i].Handler.ServeHTTP(w, r)
				return
			}
			rt.Handler.ServeHTTP(w, r)
		})
	}
	return protected
}
