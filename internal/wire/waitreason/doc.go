// Package waitreason names the reasons for which a job waits, and finds the one that explains most of a wait. The API, the
// command line and the console all show these names.
//
// The following checks can delay a call, and run in this order. Each item has what the call waits for, the files that decide
// it, and the reasons that users see. Paths are under node/.
//
// internal/queue/target.go runs the checks of the queue, and internal/pool/candidates.go those of each backend. A backend's
// check without a reason of its own shows max_concurrent, unless a quota delays every candidate.
// internal/routes/give_up.go and internal/limits/quota/stall.go decide when a call stops waiting.
//
// # Arrival
//
//   - A draining node to stop, before its 503 (internal/api/via.go).
//   - Memory for its body (internal/limits/admit/body_queue.go).
//   - Its owner, or the node with its idempotency key (internal/api/via_cluster.go).
//   - Memory to decompress its body (../internal/provider/contentcoding/limiter.go).
//   - Peers to name an object's owner (internal/models/isolation/owners/peers.go).
//   - The key lookup, the store and replication (internal/jobs/intake/intake.go).
//   - Its start time (delayed jobs) (internal/jobs/intake/delay.go): delay.
//   - Earlier jobs with its order key (internal/jobs/ordering/release.go): order.
//   - The members of a group (internal/jobs/groups/release.go): group.
//
// # Queue
//
//   - Its client's retry, after a hang-up (internal/routes/orphans.go).
//   - A starting node or a stopped target (internal/queue/target.go): not_ready, paused, pool_empty, retry_after.
//   - Other tenants' fair shares (internal/limits/pace/fair_queue.go): the reason of the calls ahead.
//   - The target's slots, then its rate (internal/limits/pace/rate_limiter.go): max_concurrent, rps.
//   - Disk space for its result (internal/limits/resultroom/resultroom.go): disk_space.
//   - The end of an outage (internal/queue/outage.go, internal/limits/pace/hold_while_down.go): target_down.
//   - Limits that the target set for its tenant (internal/limits/pace/tenant_hints.go): max_concurrent, rps.
//   - Its tenant's slowdown after failures (internal/limits/pace/tenant_throttle.go): slowdown.
//   - A background slot (batch lines) (internal/limits/pace/background_flows.go): max_concurrent.
//   - Higher priorities (internal/queue/priority.go): the reason of the calls ahead.
//   - The defaults of plain jobs at a route's host (internal/limits/pace/job_limits.go): max_concurrent, rps.
//   - Its user's limits (internal/limits/userlimit/account.go): user_tokens_per_day, user_max_concurrent, user_tpm.
//   - A single server's prompt cache (internal/queue/server_cache.go, which asks
//     internal/models/promptcache/choose.go): prompt_cache.
//   - The pause of plain calls like it (internal/limits/quota/subjects.go): slowdown.
//   - Its turn among plain calls, and room for its kind (internal/queue/plain_calls.go, which asks
//     internal/limits/fairtree and internal/limits/congestion/plain.go): max_concurrent, rps.
//   - Its host's own limits, in turn with other queues and /proxy (internal/limits/hostlimit/limiter.go):
//     max_concurrent, rps.
//   - Its API key's pause after rejections (internal/limits/quota/throttle.go): slowdown.
//   - Its API key's reported quota (internal/limits/quota/reported_limit.go): quota.
//   - Its API key's ramp (no waiting client) (internal/limits/quota/ramp.go): start_rps.
//   - Other tenants with its API key and model (internal/limits/pace/key_queue.go): the reason of the calls ahead.
//   - The cost budget (internal/limits/pace/cost_budget.go): cost_per_minute.
//
// # Backend
//
//   - Its model's or object's backends to return (internal/pool/hold_while_down.go): target_down.
//   - An operator's resume (internal/pool/pauses.go): paused.
//   - spill_after (internal/pool/candidates.go).
//   - The first response to the backend's API key (internal/pool/quotas.go).
//   - The backend's quota (internal/pool/quotas.go): quota, slowdown.
//   - Its host's own limits (internal/pool/host_limit.go): max_concurrent, quota.
//   - Its rpm and tpm (internal/pool/configured_limits.go): quota.
//   - Other calls' outcomes, after a refusal (internal/pool/refusals.go).
//   - The backend's model list (internal/pool/model_discovery.go).
//   - Room in another region (internal/pool/region_choice.go).
//   - A free slot (internal/pool/capacity.go): max_concurrent.
//   - An unhealthy backend's cooldown and health check (internal/pool/health.go): target_down if all are down.
//   - An Ollama server that has its model loaded (internal/pool/loaded_models.go).
//   - The backends' prompt caches (internal/pool/prompt_cache.go, which asks internal/models/promptcache/choose.go):
//     prompt_cache.
//
// # Permit
//
//   - Other jobs suspected of crashing the node (internal/worker/quarantine.go).
//   - Space for its result (batch lines) (internal/batches/hold.go): no reason, but the batch reports it.
//   - The target's rate, checked again (internal/queue/delayed_send.go).
//   - The member's rate, or a pool job's slot (internal/pool/acquire_slot.go).
//   - A connection (../internal/network/egress/dial.go).
//
// # Response
//
//   - Memory for the response (internal/dispatch/memory_budget.go).
//   - Another backend, after a rejection or stall (internal/worker/backend_failover.go): failover.
//   - Its retry, which rejoins the queue (internal/limits/retry/jobs.go): retry_after, backoff.
package waitreason
