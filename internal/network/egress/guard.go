package egress

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Guard decides which hosts and addresses the node may connect to, as a defense against server-side request forgery (SSRF).
// It is immutable and safe for concurrent use.
//
// Unless they are exempt, link-local, unspecified and cloud metadata addresses are always blocked. A public guard also
// blocks every address that is not globally reachable. An IPv4 address embedded in an IPv6 address, as in NAT64 or 6to4, is
// checked too, because the network may translate it.
type Guard struct {
	public bool
	hint   string              // ends the reason for an address that only a public guard blocks
	nets   []netip.Prefix      // exempt
	hosts  map[string]struct{} // exempt, lower case
}

// NewGuard returns a Guard. Each entry of allow exempts a CIDR, an address or a host name. A host name exempts every address
// that it resolves to. The error lists every invalid entry.
func NewGuard(public bool, allow []string) (*Guard, error) {
	g := &Guard{public: public, hosts: make(map[string]struct{})}
	var bad []error
	for _, entry := range allow {
		if err := g.exempt(strings.TrimSpace(entry)); err != nil {
			bad = append(bad, err)
		}
	}
	return g, errors.Join(bad...)
}

// forUsers returns the public guard for the requests of user tokens.
func (g *Guard) forUsers() *Guard {
	users := *g
	users.public = true
	users.hint = ", which a user token reaches only if AQUIFER_EGRESS_ALLOW lists it"
	return &users
}

func (g *Guard) exempt(entry string) error {
	if p, err := netip.ParsePrefix(entry); err == nil {
		g.nets = append(g.nets, unmapPrefix(p).Masked())
		return nil
	}
	host, err := parseHost(strings.Trim(entry, "[]"))
	switch {
	case err != nil:
		return fmt.Errorf("egress exemption must be a CIDR, an address or a host name, got %q", display.Value(entry))
	case host.addr.IsValid():
		a := host.addr.WithZone("")
		g.nets = append(g.nets, netip.PrefixFrom(a, a.BitLen()))
	default:
		g.hosts[host.name] = struct{}{}
	}
	return nil
}

// unmapPrefix converts an IPv4-mapped IPv6 prefix to the equivalent IPv4 prefix.
func unmapPrefix(p netip.Prefix) netip.Prefix {
	const mapped = 96
	if p.Addr().Is4In6() && p.Bits() >= mapped {
		return netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-mapped)
	}
	return p
}

// BlockedError reports that the guard blocked a host. Retrying does not help.
type BlockedError struct {
	Host string     // as the caller wrote it
	Addr netip.Addr // the blocked address; invalid if the name itself is blocked
	Why  string     // the kind of address, such as "a link-local address"
}

// Error returns the blocked host and the reason. It omits the resolved address, which a client could use to map a private
// network.
func (e *BlockedError) Error() string {
	return "egress guard refused " + e.Host + ": " + e.Why
}

// resolve checks a host without a DNS lookup. It returns the host to dial, with an IP address in canonical form. exempt is
// true for an exempt name, whose addresses need no check.
func (g *Guard) resolve(host string) (dial string, exempt bool, err error) {
	h, err := parseHost(host)
	if err != nil {
		return "", false, &BlockedError{Host: host, Why: err.Error()}
	}
	if h.addr.IsValid() {
		return h.addr.String(), false, g.check(host, h.addr)
	}
	if _, ok := g.hosts[h.name]; ok {
		return h.name, true, nil
	}
	if reason := blockedName(h.name, g.public); reason != "" {
		if blockedName(h.name, false) == "" {
			reason += g.hint
		}
		return "", false, &BlockedError{Host: host, Why: reason}
	}
	return h.name, false, nil
}

// check returns a *BlockedError if addr, an address of host, is blocked.
func (g *Guard) check(host string, addr netip.Addr) error {
	addr = addr.WithZone("").Unmap()
	if g.allowed(addr) {
		return nil
	}
	reason := blockedAddr(addr, g.public)
	for _, inner := range embedded(addr) {
		if reason == "" && !g.allowed(inner) {
			reason = blockedAddr(inner, g.public)
		}
	}
	if reason == "" {
		return nil
	}
	if _, err := netip.ParseAddr(host); err != nil {
		reason = "it resolves to " + reason
	}
	if blockedAddr(addr, false) == "" {
		reason += g.hint
	}
	return &BlockedError{Host: host, Addr: addr, Why: reason}
}

func (g *Guard) allowed(addr netip.Addr) bool {
	return slices.ContainsFunc(g.nets, func(p netip.Prefix) bool { return p.Contains(addr) })
}
