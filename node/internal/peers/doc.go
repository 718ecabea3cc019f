// Package peers has no code. Its subpackages implement what nodes do together. docs/operate/guarantees.md lists the
// usual cases in which work is lost, repeated or reordered. The following are rarer.
//
// # Lost
//
//   - A node loses its disk while its holder loses power. The holder syncs once a second, so the jobs of the last
//     second are lost.
//   - A node loses its disk, and has jobs whose bodies exceed 32 MB. Those are never copied.
//   - Two fleets without names use one Valkey. A job can then count as a duplicate of the other fleet's, and never run.
//   - A takeover from Valkey does not bring the results in the dead node's history. Its failed jobs and idempotency
//     keys come along while Valkey has room.
//
// # Repeated
//
//   - Half of the nodes have another peer secret. Both groups serve, so a job that is submitted to both runs twice.
//   - A client submits a job again to a node that reaches neither the original nor its copy. If the first node returns,
//     its job normally yields, and ends with the second's result. Both send webhooks, and cancelling one cancels both.
//     The target gets both if the second's node is unreachable by then, or if they have an order key.
//   - A copy of a member's volume starts while the original is down. Otherwise it holds the original's jobs.
//   - Valkey is restored from a snapshot. The jobs of nodes that have since left, were taken over or have lost their
//     disks run again.
//   - Replication to Valkey is turned off while jobs are unfinished, or a node is rolled back onto its old disk after
//     its copies have expired.
//   - Nodes share idempotency keys through Valkey without a cluster, and Valkey is down for over 10 s or loses its last
//     second. One key can then create two jobs.
//   - A job was deleted for room, and the node that has kept its idempotency key leaves a cluster with Valkey for good.
//   - A job is submitted in a second region, to a node that has started on an empty disk while the job's node was down.
//   - After a region's drain, a finished job is redriven while one of its two regions is down, or in both at once.
//   - A batch line or an asynchronous call has spilled to a region that stops responding. Without replication, a batch
//     also repeats the lines of a node that stays away for 10 minutes.
//   - A redirected POST /proxy can repeat if the node that has sent it crashes, or its user gets another owner.
//   - An eavesdropper on plain HTTP replays a signed request for a redrive within 30 s.
//
// # Reordered
//
//   - A member starts on a backup that has earlier jobs of an order key.
//   - A node that has restarted numbers an ordered job without having heard from an absent member, and has no Valkey.
//     The order then depends on the nodes' clocks.
//   - With copies in Valkey, a suspended node wakes after its takeover.
//
// # Commands that miss
//
//   - A node starts and reaches no other within a second. Until it does, it runs the jobs that were cancelled in its
//     absence, and ignores new pauses.
//   - With a static list, a member behind a firewall that rejects every connection looks stopped. A cancellation then
//     reports success while its jobs run.
//   - A node that is cut off accepts jobs after its takeover. A filter misses them without an error until it returns.
//   - For a few seconds after a node's restart, an owner may show a job's earlier state, or a job that was deleted in
//     its absence.
//   - A user is deleted while a node is away. The deletion then spares what the user has made since, and a whole chat
//     that was written to since.
//
// # Limits that are exceeded
//
//   - A shared limit can be exceeded for about a second when a node or a region starts, by the requests in flight when
//     a lender and a borrower lose contact, and by a node's whole part while it has not found its peers.
package peers
