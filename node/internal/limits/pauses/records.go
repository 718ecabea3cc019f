// Package pauses holds the backends, routes and hosts that an operator has paused, and the limits of hosts, for a whole cluster.
//
// Each node stores the latest pause or resume of each backend, and the later one wins when two nodes exchange theirs. A node exchanges
// them with all its peers when it starts, after a change, and each second while it has a paused backend. A node that has missed a
// pause thus gets it from the others, and one that has missed a resume finds it in their responses.
//
// # Nodes that do not confirm
//
// A stopped node that cannot reach any peer when it starts runs its jobs without the change. A node whose port refuses
// connections therefore makes a command fail, except in these cases:
//
//   - It has shut down with no jobs, has left the member list, and has been gone for 30 s or was replaced, by a member
//     that started up to a minute earlier or since. If it returns while all that have the change are down, its new jobs
//     run without it.
//   - An operator has taken it over or forgotten it, or its peers have taken it over.
//   - It has crashed while it was idle, and was replaced: it has left the member list, and another member has started
//     since. A job that it accepted in the second after its last report goes unnoticed.
package pauses

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxRecords bounds the records of backends that no longer exist, such as the addresses of former pods.
const maxRecords = 1000

// Backend is a member of a pool.
type Backend struct {
	Pool, Name, URL string
	// IP is set if the backend is one address of a dns+ entry. Name is then the entry's name, "@" and IP.
	IP       netip.Addr
	InFlight int  // on this node
	IsRegion bool // the backend stands for another region
}

func (b Backend) key() string { return b.Pool + "/" + b.Name }

// entryKey returns the key that also covers the other addresses of a dns+ entry, including future ones.
func (b Backend) entryKey() string {
	if !b.IP.IsValid() {
		return b.key()
	}
	return strings.TrimSuffix(b.key(), "@"+b.IP.String())
}

// keyByName returns the key that a name selects, or "" if it is not the backend's.
func (b Backend) keyByName(name string) string {
	if key := b.Pool + "/" + name; key == b.key() || key == b.entryKey() {
		return key
	}
	return ""
}

// keyByAddress is keyByName for a URL, a host or an IP address. Without a port, a host matches any port.
func (b Backend) keyByAddress(address string) string {
	u, err := url.Parse(b.URL)
	if err != nil || u.Host == "" {
		return ""
	}
	address = strings.TrimPrefix(strings.TrimRight(address, "/"), "dns+")
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	isAddress := func(form string) bool { return strings.EqualFold(form, address) }
	isHost := func(host string) bool { return isAddress(host) || isAddress(net.JoinHostPort(host, port)) }
	switch {
	case isHost(u.Hostname()), isAddress(b.URL), isAddress(u.Scheme + "://" + u.Host):
		return b.entryKey()
	case b.IP.IsValid() && isHost(b.IP.String()):
		return b.key()
	}
	return ""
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

func isLoopback(hostPort string) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	return strings.HasSuffix("."+host, ".localhost") || net.ParseIP(host).IsLoopback()
}

// record is a pause or a resume.
type record struct {
	Paused bool  `cbor:"1,keyasint"`
	At     int64 `cbor:"2,keyasint"` // Unix ms
}

// later returns the record that wins. A pause wins a tie.
func later(a, b record) record {
	if a.At > b.At || a.At == b.At && a.Paused {
		return a
	}
	return b
}

// records holds the latest record for each key. It does not change once it is in use.
type records map[string]record

func (rs records) latest(b Backend) record { return later(rs[b.key()], rs[b.entryKey()]) }

func (rs records) paused(b Backend) bool { return rs.latest(b).Paused }

// nextTime returns a time after that of every record, even if another node's clock is ahead.
func (rs records) nextTime(now time.Time) int64 {
	at := now.UnixMilli()
	for _, r := range rs {
		at = max(at, r.At+1)
	}
	return at
}

// with returns the later records of two sets. Beyond maxRecords, it drops the oldest that apply to none of the backends and
// neither pause nor limit a host.
func (rs records) with(others records, backends []Backend) records {
	merged := make(records, len(rs))
	maps.Copy(merged, rs)
	for key, r := range others {
		merged[key] = later(merged[key], r)
	}
	if len(merged) <= maxRecords {
		return merged
	}
	unused := maps.Clone(merged)
	maps.DeleteFunc(unused, func(key string, r record) bool {
		l, isLimit := parseLimit(key, r)
		return pausesHost(key, r) || isLimit && l.isActive()
	})
	for _, b := range backends {
		delete(unused, b.key())
		delete(unused, b.entryKey())
	}
	oldestFirst := slices.SortedFunc(maps.Keys(unused), func(a, b string) int {
		return cmp.Or(cmp.Compare(unused[a].At, unused[b].At), cmp.Compare(a, b))
	})
	for _, key := range oldestFirst[:max(len(unused)-maxRecords, 0)] {
		delete(merged, key)
	}
	return merged
}
