// Package valkey provides cluster membership and tenant placement through Valkey. No node gets more tenants than its capacity
// until all nodes are full.
//
// A [View] implements both cluster.View and cluster.Placement. Each node writes an expiring heartbeat and reads those of the
// other nodes. One Lua script assigns owners by bounded-load rendezvous hashing (Mirrokni, Thorup and Zadimoghaddam, "Consistent
// Hashing with Bounded Loads", 2018): it picks the top-ranked member with spare capacity. An owner keeps a tenant while the owner
// is alive and the tenant is active. Each node caches the owners of active tenants and renews its own assignments with its
// heartbeats, so requests for an active tenant rarely need a call to Valkey.
//
// A node that cannot renew its heartbeat asks the other members whether they reach Valkey. If none does, no node can have taken
// over its tenants, and all keep serving with their last known state. Otherwise its roster becomes unsettled when the heartbeat
// expires, because the others consider it dead. The lease type documents the rules. If Valkey loses its data, the nodes write it
// again and keep their membership in the meantime.
//
// All keys start with one prefix, which must not be shared between regions. See docs/operate/cluster.md.
//
// By default, a lease lasts 15 s, a promise 5 s, and an assignment until its tenant has been idle for 5 minutes. A refused
// connection counts as a promise, because that process is gone. No node can join during an outage, and /health shows stale_since. A
// tenant can then still have two owners, because Valkey may have placed it away from its ranking, and no promise binds a node that
// joins or leaves. Key lookups prevent duplicates in that case. To bound its memory, a node keeps only the hash of a tenant's name
// over 128 bytes, so such a tenant keeps its owner only while it sends requests.
package valkey
