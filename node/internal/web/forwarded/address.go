package forwarded

import (
	"net/netip"
	"strings"
)

const unknownIP = "unknown"

// nat64 holds the IPv4 clients of a translator (RFC 6052 and RFC 8215).
var nat64 = netip.MustParsePrefix("64:ff9b::/32")

// ParseRanges reads addresses and CIDR ranges that are separated by spaces. It also returns the entries that are neither.
func ParseRanges(list string) (ranges []netip.Prefix, invalid []string) {
	for entry := range strings.FieldsSeq(list) {
		if addr, err := netip.ParseAddr(entry); err == nil {
			ranges = append(ranges, netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen()))
		} else if prefix, err := netip.ParsePrefix(entry); err == nil && !prefix.Addr().Is4In6() {
			ranges = append(ranges, prefix)
		} else {
			invalid = append(invalid, entry)
		}
	}
	return ranges, invalid
}

// ParseAddr parses an IP address with or without a port. It returns the zero Addr for anything else.
func ParseAddr(text string) netip.Addr {
	if inner, bracketed := strings.CutPrefix(text, "["); bracketed {
		text, _, _ = strings.Cut(inner, "]")
	} else if strings.Count(text, ":") == 1 {
		text, _, _ = strings.Cut(text, ":")
	}
	addr, _ := netip.ParseAddr(text)
	return addr.Unmap().WithZone("")
}

// userAt returns the user ID of a visitor's address. On the internet, one subscriber has a whole IPv6 /64. In a private network, such
// as a VPN, all machines share one.
func userAt(addr netip.Addr) string {
	if !addr.IsValid() {
		return "ip-" + unknownIP
	}
	public := addr.IsGlobalUnicast() && !addr.IsPrivate()
	if addr.Is6() && public && !nat64.Contains(addr) {
		addr = netip.PrefixFrom(addr, 64).Masked().Addr()
	}
	return string(addr.AppendTo(append(make([]byte, 0, 64), "ip-"...))) // the buffer stays on the stack
}

// cutLast splits the last entry off a comma-separated list.
func cutLast(list string) (rest, last string) {
	comma := strings.LastIndexByte(list, ',')
	return list[:max(comma, 0)], strings.TrimSpace(list[comma+1:])
}
