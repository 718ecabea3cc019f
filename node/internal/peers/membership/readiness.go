package membership

import (
	"errors"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Settled returns an error until the node has a usable member list and its peers accept its signature.
func (c *Cluster) Settled() error {
	if err := c.owners.Unsettled(); err != nil {
		return fault.New(fault.Unavailable, "the node does not know its cluster yet: %v", err)
	}
	return nil
}

// Ready is Settled, but also returns an error while a new node leaves the routes to its peers.
func (c *Cluster) Ready() error {
	if err := c.Settled(); err != nil {
		return err
	}
	if c.cfg.RouteOwners.Joining(c.PeerIDs()) {
		return fault.New(fault.Unavailable, "the node does not know its share of the cluster's limits yet")
	}
	return nil
}

// ReadyForSites is Ready for web requests.
func (c *Cluster) ReadyForSites() error {
	if c.servesSitesAlone() {
		return nil
	}
	return c.Ready()
}

// servesSitesAlone reports whether the node cannot choose owners for lack of Valkey or of seeds, but has a share of each limit. A web
// request needs no more, because it has no idempotency key that another node might hold.
func (c *Cluster) servesSitesAlone() bool {
	if c.source.assignments == nil && !c.onlySeed.Load() || c.Nodes() == 0 {
		return false
	}
	why := c.owners.Unsettled()
	return why != nil && (c.lacksMembers() || errors.Is(why, cluster.ErrAuthUnchecked)) // the check follows once the members are known
}

// lacksMembers reports whether the node has tried to get its member list, and failed.
func (c *Cluster) lacksMembers() bool {
	r := c.source.view.Roster()
	if r.Unsettled == nil {
		return !r.Stale.IsZero()
	}
	_, taken := errors.AsType[*cluster.TakenError](r.Unsettled)
	return !taken && !errors.Is(r.Unsettled, cluster.ErrAlone)
}

// outageFailures is how many failed calls, about 5 s of heartbeats, tell a Valkey outage from a slow start of the node.
const outageFailures = 10

// AssumedNodes lets a node that has restarted during a Valkey outage keep its share, until it has counted the members again. So it does
// for a gossip node that is its own only seed, and so probably alone.
func (c *Cluster) AssumedNodes() int {
	if r := c.source.view.Roster(); c.onlySeed.Load() || errors.Is(r.Unsettled, gossip.ErrOnlySeed) {
		c.onlySeed.Store(true)
		return max(c.cfg.LastNodes, len(r.Members))
	}
	if c.source.failures != nil && (c.lacksMembers() || c.source.failures() >= outageFailures) {
		return c.cfg.LastNodes
	}
	return 0
}
