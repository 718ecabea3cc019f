package pauses

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// key names a backend, a dns+ entry or a whole route within a region.
type key struct {
	Pool string `json:"pool"`
	Name string `json:"name"`
}

// String returns the form in which messages and logs have a key.
func (k key) String() string { return k.Pool + "/" + k.Name }

// Backend is a member of a pool.
type Backend struct {
	Pool, Name, URL string
	// IP is set if the backend is one address of a dns+ entry. Name is then the entry's name, "@" and IP.
	IP       netip.Addr
	InFlight int  // on this node
	IsRegion bool // the backend stands for another region
}

func (b Backend) key() key { return key{b.Pool, b.Name} }

// entryKey returns the key that also covers the other addresses of a dns+ entry, including future ones.
func (b Backend) entryKey() key {
	if !b.IP.IsValid() {
		return b.key()
	}
	return key{b.Pool, strings.TrimSuffix(b.Name, "@"+b.IP.String())}
}

// keyByName returns the key that a name selects, if it is the backend's.
func (b Backend) keyByName(name string) (_ key, ok bool) {
	k := key{b.Pool, name}
	return k, k == b.key() || k == b.entryKey()
}

// keyByAddress is keyByName for a URL, a host or an IP address. Without a port, a host matches any port.
func (b Backend) keyByAddress(address string) (_ key, ok bool) {
	u, err := url.Parse(b.URL)
	if err != nil || u.Host == "" {
		return key{}, false
	}
	address = strings.TrimPrefix(strings.TrimRight(address, "/"), "dns+")
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	isAddress := func(form string) bool { return strings.EqualFold(form, address) }
	isHost := func(host string) bool { return isAddress(host) || isAddress(net.JoinHostPort(host, port)) }
	switch {
	case isHost(u.Hostname()), isAddress(b.URL), isAddress(u.Scheme + "://" + u.Host):
		return b.entryKey(), true
	case b.IP.IsValid() && isHost(b.IP.String()):
		return b.key(), true
	}
	return key{}, false
}

// server returns the address of the backend's server in the form of job.HostOf, or "" if it has none.
func (b Backend) server() string {
	u, err := url.Parse(b.URL)
	switch {
	case err != nil, b.IsRegion:
		return ""
	case b.IP.IsValid():
		return job.HostOf(net.JoinHostPort(b.IP.String(), cmp.Or(u.Port(), "80"))) // HostOf drops either default port
	}
	return job.HostOf(u.Host)
}
