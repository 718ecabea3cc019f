package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// passesOn reports whether a cluster member leaves a new job or call to the next-ranked member. It keeps a request whose idempotency
// key it may have, because only this node can respond to that.
func (n *Node) passesOn(ctx context.Context, p *parts, q *job.Request) bool {
	return (n.cannotStore(p, q) || p.reach.Declines(ctx, q)) && !p.mayHaveKey(ctx, q.Key())
}

// cannotStore reports whether the node's disk would reject a request, or keep it waiting.
func (n *Node) cannotStore(p *parts, q *job.Request) bool {
	if q.Web {
		return false
	}
	if storeFull(p.local) || p.gate.CheckDisk() != nil || p.writesLag.Load() {
		return true
	}
	limit := n.cfg.MaxSyncLag().Milliseconds()
	return !q.Attached && limit > 0 && p.gate.View().SyncLagMS >= limit
}

// mayHaveKey reports whether the node has the job of a key, is storing it, or has redirected it to another region.
func (p *parts) mayHaveKey(ctx context.Context, key job.Key) bool {
	if p.pins != nil {
		if region, err := p.pins.Pinned(ctx, key.Hash()); region != "" || err != nil {
			return true
		}
	}
	return p.keys.MayHave(ctx, key)
}
