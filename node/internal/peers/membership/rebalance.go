package membership

import (
	"cmp"
	"context"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ServingPeers returns the IDs of the other members that are active and respond. It returns none while the node cannot rely on its view.
func (c *Cluster) ServingPeers() (ids []string) {
	roster := c.source.view.Roster()
	if c.owners.Unsettled() != nil || !roster.Stale.IsZero() {
		return nil
	}
	for _, m := range roster.Members {
		if m.ID != c.cfg.SelfID && m.State == cluster.Active && c.cfg.RouteOwners.StateOf(m.ID) == cluster.Active {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// IsAssigned reports whether Valkey stores the owner of a job's tenant.
func (c *Cluster) IsAssigned(j *job.Job) bool { return placement{c}.isAssigned(c.routingKeyOf(j)) }

// RankedOwner returns the owner of a job without regard to an assignment in Valkey, or false if that is no other member.
func (c *Cluster) RankedOwner(ctx context.Context, j *job.Job) (handoff.Peer, bool) {
	key := c.routingKeyOf(j)
	if !(placement{c}).isAssigned(key) {
		return asPeer(c.owners.Of(ctx, key, nil))
	}
	ranked := cluster.Rank(c.Members(), key)
	if len(ranked) == 0 {
		return handoff.Peer{}, false
	}
	return asPeer(cluster.Owner{Member: ranked[0], Local: ranked[0].ID == c.cfg.SelfID}, nil)
}

// Reassign passes the assignment of a job's tenant from this node to a member, unless that is full and no emptier. It reports
// whether the member owns the tenant.
func (c *Cluster) Reassign(ctx context.Context, j *job.Job, id string) bool {
	key, roster := c.routingKeyOf(j), c.source.view.Roster()
	to, isMember := roster.Member(id)
	self, _ := roster.Member(c.cfg.SelfID)
	owner, _ := c.owners.Of(ctx, key, nil) // zero after an error
	if owner.Local && isMember && fullness(to) < max(fullness(self), 1) {
		c.source.assignments.Release(ctx, key, c.cfg.SelfID)
		owner.Member, _ = c.source.assignments.Place(ctx, key, func() []cluster.Member { return []cluster.Member{to} })
	}
	return owner.ID == id
}

func fullness(m cluster.Member) float64 {
	return float64(m.ActiveTenants) / float64(cmp.Or(m.Capacity, cluster.DefaultCapacity))
}
