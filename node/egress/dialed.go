package egress

import (
	"net"
	"net/netip"
)

// Dialed reports whether the client has an open connection with the given local and remote addresses. A server in the same process
// can thus recognize the client's requests, whatever their headers.
func (c *Client) Dialed(local, remote string) bool {
	want, err := netip.ParseAddrPort(local)
	if err != nil {
		return false
	}
	c.dialer.mu.Lock()
	defer c.dialer.mu.Unlock()
	for open := range c.dialer.conns {
		if tcp, ok := open.LocalAddr().(*net.TCPAddr); ok && tcp.Port != int(want.Port()) {
			continue // saves formatting the addresses
		}
		if open.LocalAddr().String() == local && open.RemoteAddr().String() == remote {
			return true
		}
	}
	return false
}
