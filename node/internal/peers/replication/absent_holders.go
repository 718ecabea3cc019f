package replication

import "slices"

// AbsentHolders returns the nodes that are not members, and whose copies no node has taken over. It leaves out the
// running nodes that share a group without a cluster, because each serves only its own jobs.
func (r *Replicator) AbsentHolders() (nodes []string) {
	v, p := r.lease.view.Load(), r.node.Peers
	for node := range v.renewedAt {
		present := p == nil && r.live(v, node) || p != nil && slices.Contains(p.PeerIDs(), node)
		if node != r.cfg.NodeID && !present {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
