package node

import (
	"cmp"
	"runtime/debug"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The values of AQUIFER_CLUSTER_PROVIDER.
const (
	providerStatic = "static"
	providerGossip = "gossip"
	providerValkey = "valkey"
)

// memberID returns the ID by which other nodes identify this one.
func (c *Config) memberID() string { return cmp.Or(c.Cluster.SelfID, c.NodeID) }

// nodeTag returns the tag that all job IDs of this node contain.
func (c *Config) nodeTag() job.NodeTag { return job.TagOf(c.memberID()) }

// handsOff reports whether the node hands off work and accepts handoffs. That needs a cluster with a peer secret, because
// otherwise any client could inject jobs as a peer.
func (c *Config) handsOff() bool { return c.Cluster.Enabled && len(c.Cluster.PeerSecret) > 0 }

// peerBodyBytes returns the largest body that a peer may send. It fits a job with the largest request and the largest response.
func (c *Config) peerBodyBytes() int64 {
	const rest = 1 << 20 // a batch of small jobs
	if c.MaxBodyBytes == 0 {
		return 1 << 30
	}
	return c.routeBodyBytes() + c.MaxResponseBytes + rest
}

// self returns this node as a cluster member.
func (c ClusterConfig) self() cluster.Member {
	address, _ := cluster.ParseAddress(c.SelfAddr) // Validate rejects an invalid address
	return cluster.Member{
		ID: c.SelfID, Address: address, Region: c.Region, State: cluster.Active, Capacity: c.MaxActiveUsers, Version: version(),
	}
}

// version returns the main module's version from the build information.
func version() string {
	const unknown = "(devel)"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	return cmp.Or(info.Main.Version, unknown)
}

// logAttrs returns the log attributes that describe the node's membership, or nil without a cluster.
func (c ClusterConfig) logAttrs() []any {
	if !c.Enabled {
		return nil
	}
	return []any{"cluster", c.Provider, "member", c.SelfID, "member_address", c.SelfAddr}
}

// members parses the static member list.
func (c ClusterConfig) members() ([]cluster.Member, error) {
	return cluster.ParseMembers(strings.Join(c.Members, ","))
}

// gossipKeys parses the keys that encrypt gossip.
func (c ClusterConfig) gossipKeys() ([][]byte, error) {
	return gossip.ParseKeys(strings.Join(c.GossipKey, ","))
}

// clusterProblems lists the invalid cluster settings. It checks nothing if the cluster is disabled. A SelfID that equals NodeID
// is not reported here, because NodeID is always validated.
func (c *Config) clusterProblems() []Problem {
	if !c.Cluster.Enabled {
		return nil
	}
	var list []Problem
	if id := c.Cluster.SelfID; id != c.NodeID && cluster.CheckID(id) != nil {
		list = append(list, Problem{Name: "AQUIFER_CLUSTER_SELF_ID", Rule: cluster.IDRule, Value: id})
	}
	return append(list, c.Cluster.problems()...)
}

// problems lists the invalid cluster settings other than SelfID.
func (c ClusterConfig) problems() []Problem {
	var list []Problem
	check := func(err error, name string) {
		if err != nil {
			list = append(list, Problem{Name: name, Err: err})
		}
	}
	_, err := cluster.ParseAddress(c.SelfAddr)
	check(err, "AQUIFER_CLUSTER_SELF_ADDR")
	members, err := c.members()
	if err == nil && c.Provider == providerStatic && len(list) == 0 && cluster.CheckID(c.SelfID) == nil {
		_, err = cluster.NewStatic(c.self(), members)
	}
	check(err, "AQUIFER_CLUSTER_MEMBERS")
	_, err = c.gossipKeys()
	check(err, "AQUIFER_CLUSTER_GOSSIP_KEY")
	switch c.Provider {
	case providerGossip:
		_, err = gossip.ParseJoin(strings.Join(c.Join, ","))
		check(err, "AQUIFER_CLUSTER_JOIN")
		check(gossip.CheckBind(c.GossipBind), "AQUIFER_CLUSTER_GOSSIP_BIND")
		check(gossip.CheckAdvertise(c.GossipAdvertise), "AQUIFER_CLUSTER_GOSSIP_ADVERTISE")
		if len(list) == 0 && cluster.CheckID(c.SelfID) == nil {
			_, err = gossip.New(gossip.Config{Self: c.self()}, gossip.Deps{}) // fails if the node metadata is too large to gossip
			check(err, "AQUIFER_CLUSTER_SELF_ADDR")
		}
	case providerValkey:
		check(link.Check(c.ValkeyURL), "AQUIFER_CLUSTER_VALKEY_URL")
	}
	_, err = cluster.NewSeal(c.SelfID, c.PeerSecret...)
	check(err, "AQUIFER_PEER_SECRET")
	return list
}
