package replication

import (
	"context"
	"maps"
	"strconv"
)

// An older snapshot of Valkey brings back the unfinished copies of a node that has since stopped or been taken over. Their outcomes may
// have expired, and that node's checkpoints are gone. The members therefore record when they have seen the node without work, and a
// takeover deletes the unfinished copies under an earlier lease. A final report alone is no proof: the node may not have adopted its inbox.
//
// The copies run again if the node left more than 24 hours ago or while Valkey was away, or if it returns on an empty
// disk. They also do if any other node has crashed, started or restarted since it left, because the cluster cannot tell
// a routine restart from one that lost the disk with those jobs.

// Census is the fleet's table of nodes. Its times are in Unix ms on Valkey's clock.
type Census interface {
	Stopped(node string) bool
	ClearedBefore(node string) int64
	RecordCleared(node string, before int64)
	HeirsIntact(ctx context.Context, node string) bool
}

// clearedScript returns 1 if a node has neither a lease nor work, and no work waits in any inbox, where a takeover may have put its
// jobs. Its arguments are the node and its last renewal. It returns 0 if the caller's lease is gone, because Valkey has then lost data.
const clearedScript = `
local node = ARGV[3]
if not hasLease(me) or hasLease(node) or call('ZCOUNT', held(node), 0, 0) > 0 then return 0 end
if renewedAt(node) and renewedAt(node) ~= tonumber(ARGV[4]) then return 0 end
for _, other in ipairs(call('ZRANGE', nodes, 0, -1)) do
  if call('ZCOUNT', inbox(other), 0, 0) > 0 then return 0 end
end
return 1
`

// seenLeases holds the last renewal of each node that Valkey has listed during one unbroken contact.
type seenLeases struct {
	contact   int64
	renewedAt map[string]int64
}

// findCleared records the nodes that have stopped or been taken over, once all their work has ended or is in other nodes' stores.
func (r *Valkey) findCleared(ctx context.Context, seen *seenLeases) error {
	if r.node.Census == nil {
		return nil
	}
	v := r.lease.view.Load()
	if seen.contact != v.since {
		*seen = seenLeases{v.since, make(map[string]int64)}
	}
	maps.Copy(seen.renewedAt, v.renewedAt)
	for node, before := range seen.renewedAt {
		renewal := strconv.FormatInt(before, 10)
		_, listed := v.renewedAt[node]
		if !listed { // v0.10.0 may still give copies to a listed node, so its last renewal counts only now
			before++
		} else if !r.node.Census.Stopped(node) || r.node.Census.ClearedBefore(node) >= before {
			continue
		}
		switch cleared, err := r.count(ctx, r.scripts.cleared, node, renewal); {
		case err != nil:
			return err
		case cleared == 1 && r.Contact() == v.since:
			r.node.Census.RecordCleared(node, before)
			r.cfg.Logger.Info("node has no work left in valkey", "holder", node)
			delete(seen.renewedAt, node)
		}
	}
	return nil
}

// isCleared reports whether the work under a node's lease is known to have ended since the given renewal, or to be in other stores.
// In doubt, a repeated job is better than a lost one.
func (r *Valkey) isCleared(ctx context.Context, node string, renewedAt int64) bool {
	return r.node.Census != nil && renewedAt < r.node.Census.ClearedBefore(node) && r.node.Census.HeirsIntact(ctx, node)
}
