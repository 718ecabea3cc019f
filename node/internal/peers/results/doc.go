// Package results implements the shared idempotency store: a Valkey database in which nodes record which job owns each idempotency
// key, and that job's result. It is not where a node keeps its own jobs' results: that is package store.
//
// A node claims a key before it stores a job, so that only one job is created even if clients send the key to several nodes at
// once. A claim is not reported as a duplicate until its job is stored. If the node dies in between, the claim soon expires. Key
// entries and results are buffered and written in the background, with retries, as long as the buffer has space. The node must
// resync (Region.Remind) after a restart, after Valkey has lost data, and after records were dropped from a full buffer.
//
// A node does not need Valkey to accept or run a job. If Valkey does not respond in time, Region.Claim grants the claim and
// counts the failure, so a key that is sent to two nodes may run twice. Region.ClaimOrFail prevents that during a short outage.
//
// Every script declares its keys, and in a Valkey Cluster each call has only one. All are therefore safe while slots move.
//
// A nil *Region stores nothing and grants every claim.
//
// An entry's value is JSON. Its name is the prefix and sha256(user_id ":" idempotent_key), or sha256("shared" NUL idempotent_key)
// for the shared scope. The user acme:eu with the key 7 has the same hash as acme with eu:7, so a user ID with a colon also gets an
// entry whose name continues with ":" and sha256(user_id). The repeats of an abandoned claim get 503 for up to 30 s.
//
// During an outage, a node buffers 16 MB of keys and 16 MB of results. A cluster then asks its peers for each key, and a node that
// has seen no other use this Valkey accepts jobs at once. While the nodes rewrite their keys after a total loss, those without a
// cluster reject new keys with 503.
package results
