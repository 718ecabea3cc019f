package node

import (
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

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
