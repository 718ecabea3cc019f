// Package link connects a node to Valkey and bounds how long a slow, unavailable or failing-over Valkey can delay a caller.
//
// A [Link] connects on first use. It reconnects automatically and resolves host names again when it does. It disconnects at once
// from a server that has become a replica.
//
// A circuit breaker opens after three consecutive failures. Calls then fail immediately, except for one probe every 100 ms. A
// reply that arrives after its caller timed out allows the next probe at once. An error reply, such as for a wrong password or a
// lack of memory, does not count as an outage. Each kind of error reply is logged once a minute.
//
// With [DoOn], one shard of a Valkey Cluster that fails does not stop the calls to the others.
//
// Single servers, Sentinel and Valkey Cluster are all supported; see [Target].
package link
