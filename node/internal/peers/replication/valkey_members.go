package replication

import (
	"context"
	"slices"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// vouch asks a member whose lease has lapsed whether it still runs its jobs. If it does, vouch notes that in its lease, which
// restarts the takeover timer of all nodes, also of those that cannot reach the member. It returns false if the member is gone,
// and true also if this node cannot find out.
func (r *Valkey) vouch(ctx context.Context, node string) bool {
	if r.node.Peers == nil {
		return false
	}
	address, err := r.addressOf(ctx, node)
	if err != nil {
		return true
	}
	resp, err := r.ask(ctx, cluster.Member{ID: node, Address: address}, nil)
	if resp == nil {
		return err != nil
	}
	n, err := r.count(ctx, r.scripts.vouch, append([]string{node}, resp.Processes...)...)
	return n == 1 || err != nil
}

// Strangers returns the sorted nodes that renew a lease in this group, but are not in this node's member list.
func (r *Valkey) Strangers() (nodes []string) {
	v, members := r.lease.view.Load(), []string{r.cfg.NodeID}
	if p := r.node.Peers; p != nil {
		members = append(members, p.PeerIDs()...)
	}
	for node := range v.renewedAt {
		if r.live(v, node) && !slices.Contains(members, node) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// warnOfStrangers warns of the nodes in first that still run and are not members of this node's cluster. first is the view of the
// node's first renewal: a node that starts later is not a member until it has joined, and makes this check itself. warnOfStrangers
// returns false if it is too early to tell.
func (r *Valkey) warnOfStrangers(first *leaseView) bool {
	v := r.lease.view.Load()
	if v.Now-first.Now < r.staleAfter() {
		return false
	}
	if p := r.node.Peers; p != nil && p.Ready() != nil {
		return false
	}
	strangers := slices.DeleteFunc(r.Strangers(), func(node string) bool { _, ok := first.renewedAt[node]; return !ok })
	if len(strangers) > 0 {
		r.cfg.Logger.Warn("nodes outside this cluster use the same Valkey and AQUIFER_REPLICATION_GROUP: a job whose idempotency key they have "+
			"does not run here, and they can take over this node's jobs; "+
			"give each fleet its own AQUIFER_FLEET_NAME, and each cluster or separate node a group of its own",
			"group", r.settings.Group, "nodes", strangers)
	}
	return true
}

// Lapsed reports whether a node has stopped renewing its lease.
func (r *Valkey) Lapsed(node string) bool { return !r.live(r.lease.view.Load(), node) }

// Contact identifies the node's unbroken contact with Valkey, during which Valkey has lost no data. It is 0 without contact.
func (r *Valkey) Contact() int64 {
	if !r.state().reachable() {
		return 0
	}
	return r.lease.view.Load().since
}

// MayHoldWork reports whether Valkey may have an unfinished copy in this node's name.
func (r *Valkey) MayHoldWork(ctx context.Context) bool {
	if !r.state().reachable() {
		return true
	}
	n, err := call(ctx, r.link, func(ctx context.Context, c valkey.Client) (int64, error) {
		return c.Do(ctx, c.B().Zcount().Key(r.prefix+"held:"+r.cfg.NodeID).Min("0").Max("0").Build()).AsInt64()
	})
	return n > 0 || err != nil
}

// live reports whether a node is renewing its lease.
func (r *Valkey) live(v *leaseView, node string) bool {
	return v.Now-v.renewedAt[node] < r.staleAfter()
}
