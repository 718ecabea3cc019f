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
// There is no quorum, because a cluster of two would then stop when one node fails. These rules limit the harm of an outdated view:
//
//   - A rejected forward gets 503, with the owner in X-Aquifer-Cluster-Misplaced. The sender follows only one such response, so two
//     nodes that name each other produce a 503, and never two owners.
//   - A member that vanishes from the list remains a candidate for as long as it responds, plus 30 s. Lost gossip thus moves no
//     tenant.
//   - A connection failure affects only the node that saw it, and the requests that it forwards.
//   - The forwarder tries the next member only if the owner certainly did not accept the request, or the method is safe
//     (failover.go). Otherwise it returns Retry-After, because a waiting request holds memory.
//
// # Signatures
//
// A signature is an HMAC-SHA256 of the method, path, query, sender, receiver, time, body hash and forwarding headers. The receiver
// verifies it before it reads the body. It can be replayed for 30 s, so every peer request must tolerate repetition. An invalid
// signature gets 401, with the reason in X-Aquifer-Peer-Refused. Two nodes with different secrets could otherwise forward a request
// back and forth forever.
//
// Peers take the tenants of a node whose signature they reject. To avoid two owners, a node owns nothing and is not ready while all
// peers reject it, or while its certificate does not fit its https address. When all nodes reject each other, exactly one keeps
// serving: one that was already ready, or else the one with the lowest ID. The rollout of a bad secret thus stops at its first
// node.
package cluster
