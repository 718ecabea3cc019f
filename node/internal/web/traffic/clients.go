package traffic

import (
	"net/netip"
	"strings"
)

// networkOf returns the /24 or the /48 of a user who is known only by address, and otherwise "". To save an allocation, it returns only
// the first three numbers of an IPv4 address.
func networkOf(user string) string {
	address, found := strings.CutPrefix(user, "ip-")
	if !found {
		return ""
	}
	addr, err := netip.ParseAddr(address)
	switch {
	case err != nil:
		return ""
	case addr.Is4():
		return address[:strings.LastIndexByte(address, '.')]
	}
	return netip.PrefixFrom(addr, 48).Masked().String()
}

// networkName completes a result of networkOf.
func networkName(network string) string {
	if strings.Contains(network, "/") {
		return network
	}
	return network + ".0/24"
}
