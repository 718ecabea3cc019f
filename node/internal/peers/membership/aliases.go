package membership

import (
	"net"
	"net/netip"
)

// maxAliases bounds the size of a heartbeat on a machine with many interfaces.
const maxAliases = 32

// Aliases returns each IP address and port at which a node that listens on the given address can be reached. Canalis identifies a
// node by one of these. If the interfaces cannot be listed, only the node's advertised address identifies the node.
func Aliases(listen string) []string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return nil
	}
	if ip, err := netip.ParseAddr(host); err == nil && !ip.IsUnspecified() {
		return []string{net.JoinHostPort(ip.Unmap().String(), port)}
	}
	addrs, _ := net.InterfaceAddrs()
	var aliases []string
	for _, addr := range addrs {
		if network, ok := addr.(*net.IPNet); ok && !network.IP.IsLinkLocalUnicast() && len(aliases) < maxAliases {
			aliases = append(aliases, net.JoinHostPort(network.IP.String(), port))
		}
	}
	return aliases
}
