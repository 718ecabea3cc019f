package node

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// networksAdvice completes a sentence that begins with "set".
const networksAdvice = auth.NetworksVariable + " to the networks that may connect, such as 10.0.0.0/8 or private"

func (a AuthConfig) networks() auth.Networks {
	networks, _ := auth.ParseNetworks(a.TrustedNetworks) // Validate rejects an invalid entry
	return networks
}

// checkNetworks also reports a node that others must reach but that has nothing to tell them from strangers.
func (c *Config) checkNetworks(r *settings.Report) {
	_, invalid := auth.ParseNetworks(c.Auth.TrustedNetworks)
	for _, entry := range invalid {
		r.Reject(auth.NetworksVariable, "a list of CIDRs, addresses and the words private and loopback", entry)
	}
	if len(c.Auth.TrustedNetworks) > 0 {
		return
	}
	if setting := c.remoteSetting(); setting != "" && !c.Auth.enabled() {
		r.AddError(auth.NetworksVariable, fmt.Errorf("required without tokens, because %s connects this node with other "+
			"machines; set AQUIFER_API_TOKENS and AQUIFER_ADMIN_TOKENS, or set %s", setting, networksAdvice))
	}
	if m := c.Cluster; m.Enabled && m.Provider == providerGossip && len(m.GossipKey) == 0 && m.gossipsBeyondLoopback() {
		r.AddError("AQUIFER_CLUSTER_GOSSIP_KEY", errors.New("required for gossip between machines, because any of them could "+
			"otherwise join and get jobs; give all members one key from `openssl rand -base64 32`, or set "+networksAdvice))
	}
}

// remoteSetting returns a setting by which a member, a region or a control plane is on another machine, or "".
func (c *Config) remoteSetting() string {
	m := c.Cluster
	switch {
	case m.Enabled && isRemoteURL(m.SelfAddr):
		return "AQUIFER_CLUSTER_SELF_ADDR"
	case m.Enabled && m.Provider == providerStatic && m.listsRemoteMember():
		return "AQUIFER_CLUSTER_MEMBERS"
	case m.Enabled && m.Provider == providerGossip && m.gossipsBeyondLoopback():
		return "gossip"
	case c.Regions.provider() == regionsStatic && c.Regions.listsRemoteRegion():
		return "AQUIFER_REGIONS"
	case c.Regions.provider() == regionsFlyDNS, c.Regions.provider() == regionsFlyMachines:
		return "the region provider " + c.Regions.provider()
	case isRemoteURL(c.Registry.URL):
		return "AQUIFER_REGISTRY_URL"
	}
	return ""
}

func (c ClusterConfig) listsRemoteMember() bool {
	members, _ := c.members() // checkCluster reports the error
	for _, m := range members {
		if isRemoteURL(m.Address) {
			return true
		}
	}
	return false
}

// gossipsBeyondLoopback ignores a port that is merely bound to all interfaces, because it admits only loopback.
func (c ClusterConfig) gossipsBeyondLoopback() bool {
	addresses := append([]string{c.GossipBind, c.GossipAdvertise}, c.Join...)
	return isRemoteURL(c.SelfAddr) || slices.ContainsFunc(addresses, isRemoteHost)
}

func (c RegionsConfig) listsRemoteRegion() bool {
	regions, _ := redirect.ParseStatic(c.Static) // checkRegions reports the error
	return slices.ContainsFunc(regions, func(r redirect.Region) bool { return slices.ContainsFunc(r.URLs, isRemoteURL) })
}

func isRemoteURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && isRemoteHost(u.Host)
}

// isRemoteHost reports whether a host, with or without a port, may be another machine. It resolves no name.
func isRemoteHost(address string) bool {
	if ip, err := netip.ParseAddr(address); err == nil {
		return !ip.IsLoopback() && !ip.IsUnspecified()
	}
	host := cmp.Or((&url.URL{Host: address}).Hostname(), "localhost")
	if host != address {
		return isRemoteHost(host)
	}
	return !strings.HasSuffix("."+strings.ToLower(host), ".localhost")
}
