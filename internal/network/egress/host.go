package egress

import (
	"net/netip"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
)

// parsedHost is either an IP address or a lower-case host name.
type parsedHost struct {
	addr netip.Addr
	name string
}

// parseHost parses a host that has no brackets and no port.
func parseHost(s string) (parsedHost, error) {
	addr, name, err := hostname.Parse(s)
	return parsedHost{addr, name}, err
}
