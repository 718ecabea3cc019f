package egress

import (
	"net/netip"
	"slices"
	"strings"
)

// blockedRange is a range of addresses and its description for error messages.
type blockedRange struct {
	net    netip.Prefix
	reason string
}

// alwaysBlocked lists the ranges that every guard blocks: link-local addresses, unspecified addresses and the documented
// addresses of cloud metadata services.
var alwaysBlocked = []blockedRange{
	{netip.MustParsePrefix("169.254.0.0/16"), "a link-local address"}, // AWS, GCP, Azure and most others
	{netip.MustParsePrefix("fe80::/10"), "a link-local address"},
	{netip.MustParsePrefix("0.0.0.0/32"), "the unspecified address"},
	{netip.MustParsePrefix("::/128"), "the unspecified address"},
	{netip.MustParsePrefix("100.100.100.200/32"), "a cloud metadata address"}, // Alibaba
	{netip.MustParsePrefix("192.0.0.192/32"), "a cloud metadata address"},     // Oracle
	{netip.MustParsePrefix("168.63.129.16/32"), "a cloud metadata address"},   // Azure's wire server
	{netip.MustParsePrefix("fd00:ec2::/32"), "a cloud metadata address"},      // AWS
	{netip.MustParsePrefix("fd20:ce::/32"), "a cloud metadata address"},       // GCP
	{netip.MustParsePrefix("fd00:42::42/128"), "a cloud metadata address"},    // Scaleway
}

// publicBlocked lists the ranges that are not globally reachable according to the IANA special-purpose address registries
// (RFC 6890).
var publicBlocked = []blockedRange{
	{netip.MustParsePrefix("0.0.0.0/8"), "a reserved address"},
	{netip.MustParsePrefix("10.0.0.0/8"), "a private address"},
	{netip.MustParsePrefix("100.64.0.0/10"), "a shared address"}, // carrier-grade NAT
	{netip.MustParsePrefix("127.0.0.0/8"), "a loopback address"},
	{netip.MustParsePrefix("172.16.0.0/12"), "a private address"},
	{netip.MustParsePrefix("192.0.0.0/24"), "a reserved address"},
	{netip.MustParsePrefix("192.0.2.0/24"), "a documentation address"},
	{netip.MustParsePrefix("192.88.99.0/24"), "a reserved address"},
	{netip.MustParsePrefix("192.168.0.0/16"), "a private address"},
	{netip.MustParsePrefix("198.18.0.0/15"), "a benchmarking address"},
	{netip.MustParsePrefix("198.51.100.0/24"), "a documentation address"},
	{netip.MustParsePrefix("203.0.113.0/24"), "a documentation address"},
	{netip.MustParsePrefix("224.0.0.0/4"), "a multicast address"},
	{netip.MustParsePrefix("240.0.0.0/4"), "a reserved address"},
	{netip.MustParsePrefix("::1/128"), "a loopback address"},
	{netip.MustParsePrefix("fc00::/7"), "a private address"}, // includes fdaa::/16, the private network (6PN) of Fly.io
	{netip.MustParsePrefix("ff00::/8"), "a multicast address"},
	{netip.MustParsePrefix("2001:2::/48"), "a benchmarking address"},
	{netip.MustParsePrefix("2001:10::/28"), "a reserved address"},
	{netip.MustParsePrefix("2001:20::/28"), "a reserved address"},
	{netip.MustParsePrefix("2001:db8::/32"), "a documentation address"},
	{netip.MustParsePrefix("3fff::/20"), "a documentation address"},
}

var (
	globalUnicast = netip.MustParsePrefix("2000::/3")       // the only range that IANA allocates from
	nat64         = netip.MustParsePrefix("64:ff9b::/96")   // RFC 6052
	nat64Local    = netip.MustParsePrefix("64:ff9b:1::/48") // RFC 8215
	translated    = netip.MustParsePrefix("::ffff:0:0:0/96")
	compatible    = netip.MustParsePrefix("::/96")
	sixToFour     = netip.MustParsePrefix("2002::/16")
	teredo        = netip.MustParsePrefix("2001::/32")
)

// metadataNames lists the host names of cloud metadata services. Their subdomains are blocked too.
var metadataNames = []string{
	"metadata", "metadata.google.internal", "metadata.goog", "instance-data", "instance-data.ec2.internal",
	"metadata.azure.internal", "metadata.platformequinix.com", "metadata.packet.net", "metadata.tencentyun.com",
	"rancher-metadata",
}

// blockedAddr returns the reason why addr is blocked, or "" if it is allowed.
func blockedAddr(addr netip.Addr, public bool) string {
	if reason := lookup(alwaysBlocked, addr); reason != "" || !public {
		return reason
	}
	if reason := lookup(publicBlocked, addr); reason != "" {
		return reason
	}
	if addr.Is6() && !globalUnicast.Contains(addr) && !nat64.Contains(addr) {
		return "a reserved address"
	}
	return ""
}

func lookup(blocks []blockedRange, addr netip.Addr) string {
	for _, b := range blocks {
		if b.net.Contains(addr) {
			return b.reason
		}
	}
	return ""
}

// blockedName returns the reason why a lower-case host name is blocked, or "" if it is allowed.
func blockedName(name string, public bool) string {
	for _, m := range metadataNames {
		if within(name, m) {
			return "a cloud metadata name"
		}
	}
	if public && within(name, "localhost") {
		return "a loopback name"
	}
	return ""
}

func within(name, domain string) bool {
	return name == domain || strings.HasSuffix(name, "."+domain)
}

// embedded returns the IPv4 addresses that an IPv6 address may be translated to.
func embedded(addr netip.Addr) []netip.Addr {
	if !addr.Is6() {
		return nil
	}
	b := addr.As16()
	low := netip.AddrFrom4([4]byte(b[12:16]))
	switch {
	case nat64.Contains(addr), translated.Contains(addr), compatible.Contains(addr):
		return []netip.Addr{low}
	case nat64Local.Contains(addr):
		return nat64Inner(b)
	case sixToFour.Contains(addr):
		return []netip.Addr{netip.AddrFrom4([4]byte(b[2:6]))}
	case teredo.Contains(addr): // RFC 4380: server, and client with its bits flipped
		return []netip.Addr{
			netip.AddrFrom4([4]byte(b[4:8])),
			netip.AddrFrom4([4]byte{^b[12], ^b[13], ^b[14], ^b[15]}),
		}
	case b[8]&^2 == 0 && b[9] == 0 && b[10] == 0x5e && b[11] == 0xfe: // ISATAP, RFC 5214
		return []netip.Addr{low}
	default:
		return nil
	}
}

// nat64Inner returns the IPv4 addresses at the four positions that RFC 6052, section 2.2, allows within a /48. It skips
// positions that hold only zeros, since those are not in use.
func nat64Inner(b [16]byte) []netip.Addr {
	places := []netip.Addr{
		netip.AddrFrom4([4]byte{b[6], b[7], b[9], b[10]}),
		netip.AddrFrom4([4]byte{b[7], b[9], b[10], b[11]}),
		netip.AddrFrom4([4]byte{b[9], b[10], b[11], b[12]}),
		netip.AddrFrom4([4]byte(b[12:16])),
	}
	return slices.DeleteFunc(places, netip.Addr.IsUnspecified)
}
