package forwarded

import (
	"net/http"
	"net/netip"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// NoProxies is the list that trusts no address.
const NoProxies = "none"

// Proxies are the addresses that may say whose requests they forward. The zero value is the default, which trusts loopback.
type Proxies struct {
	configured bool
	ranges     []netip.Prefix
}

// ParseProxies reads NoProxies, or a list as ParseRanges does.
func ParseProxies(list string) (p Proxies, invalid []string) {
	p.configured = list != ""
	if list == NoProxies {
		return p, nil
	}
	p.ranges, invalid = ParseRanges(list)
	return p, invalid
}

func (p Proxies) contains(addr netip.Addr) bool {
	if !p.configured {
		return addr.IsLoopback()
	}
	return slices.ContainsFunc(p.ranges, func(r netip.Prefix) bool { return r.Contains(addr) })
}

// Trusts reports whether one of the proxies has sent a request. The node is never one, because its clients choose a job's headers.
func (p Proxies) Trusts(c *Conn, r *http.Request) bool {
	return p.contains(c.senderOf(r).addr) && !c.IsOwn(r)
}

// Visitor returns the user ID of a marked request that has neither a user nor a credential.
func (p Proxies) Visitor(r *http.Request) string {
	c := ConnOf(r.Context())
	if c == nil { // another node has forwarded it
		return userAt(ParseAddr(ClientIn(r.Header).IP))
	}
	if lines := r.Header["X-Forwarded-For"]; lines != nil && p.Trusts(c, r) {
		return userAt(p.lastUntrusted(c.senderOf(r).addr, lines))
	}
	return c.senderOf(r).user
}

// ClientIP returns the address of a request's sender, or at a route's port that of the visitor behind the proxies.
func (p Proxies) ClientIP(r *http.Request) string {
	addr := ParseAddr(r.RemoteAddr)
	if c := ConnOf(r.Context()); c != nil && p.Trusts(c, r) {
		addr = p.lastUntrusted(addr, r.Header["X-Forwarded-For"])
	}
	if !addr.IsValid() {
		return unknownIP
	}
	return addr.String()
}

// PrivateConn returns where to keep the backend connection on which a request logs in. It returns nil unless the request's own connection
// carries only one client's requests, which is not so for a proxy, another node or HTTP/2.
func (p Proxies) PrivateConn(r *http.Request) *egress.PrivateConn {
	c := ConnOf(r.Context())
	if c == nil || r.ProtoMajor != 1 || ByProxy(r.Header) || p.configured && p.Trusts(c, r) {
		return nil
	}
	return &c.private
}

// lastUntrusted follows X-Forwarded-For back from a trusted proxy. A visitor can forge all entries before its own.
func (p Proxies) lastUntrusted(hop netip.Addr, lines []string) netip.Addr {
	for _, line := range slices.Backward(lines) {
		for line != "" {
			var entry string
			line, entry = cutLast(line)
			previous := ParseAddr(entry)
			if !previous.IsValid() {
				return hop
			}
			if !p.contains(previous) {
				return previous
			}
			hop = previous
		}
	}
	return hop
}

// CorrectOrigin replaces the host and the scheme that an untrusted sender states. It does nothing by default, because an unlisted
// gateway may depend on them. It removes neither X-Forwarded-Host nor X-Forwarded-Proto, because
// the check for loopback clients recognizes a proxy by them.
func (p Proxies) CorrectOrigin(c *Conn, r *http.Request) {
	if !p.configured || p.Trusts(c, r) {
		return
	}
	replace(r.Header, "X-Forwarded-Host", r.Host)
	replace(r.Header, "X-Forwarded-Proto", schemeOf(r))
	delete(r.Header, "X-Forwarded-Ssl")
	delete(r.Header, "X-Forwarded-Protocol")
}

func replace(h http.Header, name, value string) {
	if values := h[name]; values != nil {
		h[name] = append(values[:0], value)
	}
}
