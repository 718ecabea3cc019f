// Package promptcache chooses where and when a model call runs, by what the backends have cached.
//
// An inference server keeps the state of recent prompts, and computes only the part of a new prompt that follows a cached prefix.
// An agent repeats its whole conversation in each turn, so a hit saves nearly all of that work. At a provider it saves money.
//
//   - index.go mirrors a backend's cache from the hashes of the prompts that the node has sent there.
//   - choose.go sends a call where it ends soonest (cost.go), and lets it wait briefly for the backend that has its conversation, or for
//     shorter prompts.
//   - pressure.go admits conversations. A cached one goes on, and another waits while it would evict those that are about to continue.
//     Without that, each agent evicts another's prompt just before its next turn. hold_bound.go limits the wait.
//   - use.go follows a call. evidence.go learns from it the cache's size (cache_size.go) and the server's speed (prefill_time.go).
//
// A server's times are learned from its calls. docs/reference/measurements.md has the measured results.
//
// The package has no clock, goroutine, lock or source of randomness.
//
// # The index
//
// An index takes up to 3 MB for each of at most 16 models. Prompts match only with the same model name and cache_salt.
// The size of a cache starts as the one that the server reports. Hits and misses correct it, because a server may
// offload prompts or have other clients. Without a reported size, no call is held until four have missed. Dynamo's
// frontend reports none if it has several models.
//
// A call's session, which prefers one backend even after a restart, comes from X-Aqueduct-Session-ID, X-Session-ID or
// the body's prompt_cache_key.
//
// # Holds
//
// A call is held if starting it now would waste a cached prompt:
//
//   - A large prompt that is new or was evicted waits until it fits beside the conversations that are about to
//     continue. That lasts at most 60 s, or up to 240 s if many wait.
//   - A call with much to compute waits for the prompts ahead of it, while shorter ones pass. That lasts at most as
//     long as its own prompt takes.
//   - A prompt that a busy server has cached waits for a slot there, at most four times as long as another would take
//     to compute it.
//   - A conversation that a provider has cached waits for the quota of that API key: 1 s for each 1,000 tokens, up to
//     15 s.
//
// The first hold lasts at most four fifths of max_wait, and the others a fifth. None exceeds half of a timeout that the
// client states. A hold does not count toward spill_after, so it stays within 60 s if the call could spill or go to
// another region.
//
// Short prompts, asynchronous calls and the lines of batches are never held, and neither is a call to a backend that
// has room and no queue. A new prompt does not wait for those of a lower priority, or if its user has less than half of
// an equal share of the caches.
package promptcache
