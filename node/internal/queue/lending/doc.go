// Package lending lets a busy node borrow the shares of a shared limit that idle nodes do not use.
//
// Every node owns an equal share of each shared limit. A node whose jobs wait asks each peer for a lease on the peer's share,
// and renews the lease several times a second. Three rules keep the sum of all nodes within the limit:
//
//   - The lender lowers its own limits before it responds with a grant.
//   - The lender raises its limits only when the borrower reports that it holds less, or when the lease expires. The borrower
//     counts a shorter lease from before it sent the request, so the nodes need no common clock.
//   - A starting node sends nothing to shared targets for one lease term, because its previous process may have granted leases.
//
// The owner of a route gets all of its calls, so it asks even while none waits. It also takes the share of a peer that refuses
// connections. That peer's process is gone, and the third rule covers the next one.
//
// A node that joins, or gains slots otherwise, gets a share that the requests in flight of the others may still occupy.
// They report those requests as orphans, and it counts their slots as lent.
//
// A limit with fewer slots than nodes is scarce. Some nodes then own no slot, and all take turns: see turns.go.
//
// If a limit covers several regions, a node also borrows from their nodes, through whichever node of the region it
// reaches. A lender serves its own region first, and each region keeps one slot, so no request waits for another
// region, unless the limit is scarce.
//
// See "Shared limits" in docs/reference/pacing.md.
//
// # Scarce limits
//
// With regions, a limit is scarce if it is less than the number of regions times the nodes of the largest one. The
// nodes with the lowest IDs own the slots. The rate and the cost budget go with the slots, and a slot moves only when
// the request in it has ended.
//
// A starting owner waits about 3 s for the others to report their requests in flight. The slot of a lost owner stays
// unused until the shares are divided again, and for 3 s more. If no node reports that it owns a slot, as when their
// files differ, a node uses one of its own after 20 s, or after 80 s with regions. So does a node that is cut off from
// only the owner.
//
// With shared: true, the reachable nodes keep one slot even if all belong to missing nodes. An automatic takeover frees
// a missing node's share only if its address refuses connections, which proves that it has stopped sending.
//
// # Exceptions and costs
//
//   - A cost budget and a backend's limits are lent only while the lender sends that target nothing.
//   - The max_concurrent of a route's backend is divided without turns: a share is rounded down, but each node that
//     sends there keeps one slot. To hold such a limit exactly, write it for the backend's host under upstreams.
//   - A cluster divides the limits of a route's backends even at a loopback address or with shared: false, and the
//     capacity of a pool's members as with shared: true.
//   - Regions do not share a limit if only one file lists the host and the other has different defaults, if they set no
//     limit of the same kind, or if their backends' own limits differ.
//   - A drained region lends its part while it runs, and loses it once it has stopped.
//   - A gossip node that has not found its peers uses its region's whole part.
//   - A lease is renewed four times a second for each host whose jobs wait. With 2,000 such hosts, that is 1.5 MB a
//     second to each lender. Idle hosts cost no traffic.
//
// No node speaks for a region's part, so there is no leader to replace, and a lease that is not renewed ends after 2 s. A central
// counter would be one more component that can fail, and its fallback would be a fixed share anyway. A route's owner keeps its
// leases for five minutes after the last call.
//
// Once a second, each node exchanges its list of members and a digest of its totals with one node of each other region
// (queue/targets/totals.go). Until it has, it assumes that a listed region has the same totals.
package lending
