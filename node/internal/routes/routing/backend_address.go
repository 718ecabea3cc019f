package routing

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// SocketPrefix starts the configured URL of a backend at a Unix socket.
const SocketPrefix = "unix:"

// setServer sets how the node connects to a backend. Requests to a socket are for http://localhost.
func (c Config) setServer(b *Backend) {
	path, isSocket := strings.CutPrefix(b.URL, SocketPrefix+"/")
	switch {
	case isSocket && !b.DNS:
		b.URL, b.Server = "http://localhost", &egress.Server{Socket: "/" + strings.TrimLeft(path, "/")}
	case c.CA+c.ServerName != "" && strings.HasPrefix(b.URL, "https:") && !IsHosted(b.URL):
		b.Server = &egress.Server{Name: c.ServerName}
		if c.CA != "" {
			b.Server.RootCAs = x509.NewCertPool()
			b.Server.RootCAs.AppendCertsFromPEM([]byte(c.CA)) // package settings rejects a text without certificates
		}
	}
}

// Socket returns the path of the backend's Unix socket, or "".
func (b Backend) Socket() string {
	if b.Server == nil {
		return ""
	}
	return b.Server.Socket
}

// Location returns the URL or the socket of a backend, as the YAML file spells it.
func (b Backend) Location() string {
	if path := b.Socket(); path != "" {
		return SocketPrefix + path
	}
	return b.URL
}

// opaqueName returns a name for a pool's member that shows no address: the one that the operator has chosen, or else its position.
// An address from DNS becomes a hash that is too short to identify it.
func (r *Route) opaqueName(member string) string {
	isAddress := strings.Contains(member, ":/")
	for i := range r.Backends {
		b := &r.Backends[i]
		address, found := strings.CutPrefix(member, b.Name)
		fromDNS := b.DNS && strings.HasPrefix(address, "@")
		if !found || address != "" && !fromDNS {
			continue
		}
		name := b.Name
		if isAddress {
			name = "backend-" + strconv.Itoa(i+1)
		}
		if fromDNS {
			sum := sha256.Sum256([]byte(member))
			name += fmt.Sprintf("-%x", sum[:2])
		}
		return name
	}
	if isAddress || strings.Contains(member, "@") { // another route lists it, or a reload has removed it
		return "backend"
	}
	return member
}

// ShowsAs reports whether BackendHeader names a pool's member, for a visitor or for anyone else.
func (r *Route) ShowsAs(member, header string) bool {
	return header == member || header == r.opaqueName(member)
}
