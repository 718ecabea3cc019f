package reach

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addresses is allAddresses, but a paused target has none, so its work stays.
func (m *Monitor) addresses(target string) []string {
	if m.Paused(job.Lane{Target: target}.Host()) {
		return nil
	}
	return allAddresses(target, m.Members)
}

// IsLocal reports whether a target means another server at each node.
func (m *Monitor) IsLocal(target string) bool { return IsLocal(target, m.Members) }

// IsLocal is Monitor.IsLocal for a node that may have no Monitor. members is Config.Members.
func IsLocal(target string, members func(pool string) []string) bool {
	return slices.ContainsFunc(allAddresses(target, members), isLocal)
}

// allAddresses returns the host:port of a target, or those of a pool's members.
func allAddresses(target string, members func(pool string) []string) (list []string) {
	urls := []string{target}
	if id, ok := job.PoolOfTarget(target); ok {
		urls = members(id)
	}
	for _, raw := range urls {
		switch u, err := url.Parse(raw); {
		case err != nil:
		case u.Port() != "":
			list = append(list, u.Host)
		case u.Scheme == "https":
			list = append(list, u.Host+":443")
		default:
			list = append(list, u.Host+":80")
		}
	}
	return list
}

// isLocal reports whether an address is invalid, or means another server at each node. The URL of a Unix socket has localhost.
func isLocal(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, name, err := hostname.Parse(host)
	return err != nil || ip.IsLoopback() || ip.IsUnspecified() || strings.HasSuffix("."+name, ".localhost")
}
