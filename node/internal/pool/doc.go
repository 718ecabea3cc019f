// Package pool distributes jobs over backends that register themselves or that a route lists. See docs/guides/backends.md.
//
// A pool is one target of the job queue. The queue issues permits at the sum of the members' weights, and the worker then asks
// the Registry for a member. Members are picked in proportion to their weights, so each member gets requests at the rate of its
// own weight. Retries and changes of weight disturb those proportions, so each member also has a rate limiter that keeps it
// within its capacity.
//
// Once a member has a concurrency limit, the queue also issues permits only for slots that are free, so that the backlog waits in the
// fair queue. A request then goes to the member that can start it soonest, and a circuit breaker keeps failing members out.
//
// The members may differ in the calls of a route that they can serve, so the queue reserves a member for such a call before it issues
// the permit (package placement). candidates.go finds the members that can start the call, by its object (objects.go), its model
// (models.go), their quotas (quotas.go) and spill_after. choose_backend.go picks one, by the members' prompt caches if they matter
// (prompt_cache.go), and exchange.go learns from its response. If that member turns the call away, worker/backend_failover.go asks
// for another.
//
// A member's weight is its capacity times its reputation, which starts at 1 (reputation.go). A 5xx or a missing
// response halves the reputation, and successes and heartbeats restore it. After 12 s of failures at 0.05 or less, the
// member is evicted until its next heartbeat. A 408, 425 or 429 halves only its rate. If a registered member throttles
// a call with Retry-After, it gets no call of any user for that time. If only one user's calls fail at a listed
// backend, only that user's calls avoid it.
//
// A call that a member turns away moves at most ten times in one attempt, and waits up to a minute for each slot.
//
// A route merges its members' lists of models at /v1/models, Ollama's /api/tags and Gemini's /v1beta/models. Ollama's
// rm and stop go to all members, and get 424 if one fails. GET /v1/files lists the files of the account that has the
// user's uploads. For Claude Code, the node removes a part of the system prompt that changes in every call and would
// defeat SGLang's cache. A route with a single url has no pool, and does not get that.
//
// A plain call has no model, and its only object is an MCP session. plain_calls.go keeps one failing page from making a member unhealthy.
// outliers.go moves plain calls away from a member that serves them far worse than another.
//
// A route may also list other regions, which become members too (regions.go).
//
// In a cluster, each node has a copy of the membership and owns an equal share of each member's capacity, which it lends while it is
// idle. Reputations are not shared, because a member that one node cannot reach may be healthy for the others.
//
// The types reputation, health, member and pool are pure: they have no clock, lock or goroutine. Registry adds those.
package pool
