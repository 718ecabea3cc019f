package settings

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// IsHostPort reports whether s is host:port with a port from 0 to 65535. The host may be empty.
func IsHostPort(s string) bool {
	_, port, err := net.SplitHostPort(s)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil
}

const hostChars = "abcdefghijklmnopqrstuvwxyz0123456789.-"

// IsHostName reports whether s is an IP address or a lower-case DNS name.
func IsHostName(s string) bool {
	if _, err := netip.ParseAddr(s); err == nil {
		return true
	}
	return strings.Trim(s, hostChars) == "" && s == strings.Trim(s, ".-") && !strings.Contains(s, "..")
}

// splitHostKey splits a host, a wildcard, or an HTTP URL of either into host[:port] and the rest. A path of just "/" is
// returned as empty.
func splitHostKey(key string) (hostPort, path string) {
	hostPort = strings.TrimSpace(key)
	if scheme, rest, ok := strings.Cut(hostPort, "://"); ok {
		if !strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https") {
			return hostPort, ""
		}
		hostPort = rest
	}
	if at := strings.IndexAny(hostPort, "/?#"); at >= 0 {
		hostPort, path = hostPort[:at], hostPort[at:]
	}
	if path == "/" {
		path = ""
	}
	return hostPort, path
}

// hostPattern returns the key of Targets.Hosts for a key of the YAML file, and whether the key is valid.
func hostPattern(key string) (string, bool) {
	hostPort, path := splitHostKey(key)
	if path != "" && strings.Trim(path, "/0123456789") == "" && strings.Trim(hostPort, ".0123456789") == "" {
		return key, false // a CIDR, not an address with a path
	}
	domain, ok := strings.CutPrefix(hostPort, targets.Wildcard)
	if !ok {
		return job.HostOf(hostPort), job.ValidHost(hostPort)
	}
	const label = "x." // stands in for the subdomain, so that an address is not taken for a domain
	return targets.Wildcard + strings.TrimPrefix(job.HostOf(label+domain), label), job.ValidHost(label+domain) &&
		targets.WithoutPort(domain) != ""
}

// ReduceDomains replaces each URL and wildcard in an allowlist with its domain. A domain allows more than either, so
// each replacement gets a warning. An entry with a port or a path stays, as an allowlist cannot enforce it.
func ReduceDomains(name string, entries []string, r *Report) {
	for i, entry := range entries {
		key, path := splitHostKey(entry)
		if domain := strings.TrimPrefix(key, targets.Wildcard); domain != entry && domain != "" && path == "" && IsHostName(domain) {
			entries[i] = domain
			r.Warnf(name, "%s is read as %s, which allows that host and all its subdomains, with any scheme and port; write %[2]s", entry, domain)
		}
	}
}
