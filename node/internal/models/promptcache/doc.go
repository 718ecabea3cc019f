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
// A server's times are learned from its calls. docs/internals/prompt-cache.md has a summary and the measured results.
//
// The package has no clock, goroutine, lock or source of randomness.
package promptcache
