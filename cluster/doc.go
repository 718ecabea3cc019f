// Package cluster decides which node of a region owns a tenant, and forwards requests to that node in one hop.
//
// A [View] provides the membership as a series of snapshots ([Roster]). [Rank] orders the members for a tenant by rendezvous
// hashing, and [Owners] picks the first usable one. A [Forwarder] sends the request to the owner and relays the response.
// [NewGate] authenticates peers: it trusts peer headers only if their signature ([Seal]) is valid.
//
// Two terms recur. A node is unsettled while it cannot rely on its membership, and then owns and forwards nothing. A member is
// pruned when this node temporarily skips it, for example because it is unreachable.
//
// A tenant has one owner as long as the nodes' views agree. When views differ, the receiver of a forwarded request computes the
// owner again from its own view. If the result is another node, the receiver rejects the request and names that node. Two nodes
// therefore accept jobs for the same tenant only while connections between nodes fail, and not because a membership update
// reached one of them late.
//
// A change of owner does not move jobs. A job stays on the node that accepted it until it finishes or is handed off.
//
// See docs/internals/cluster.md for the design.
package cluster
