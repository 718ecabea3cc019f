// Package pace implements rate limiting, fair queueing and circuit breaking for the requests to a target. A dispatch is one
// attempt that the limits allowed to start, and a flow is one tenant's work at one target.
//
// A Target holds the state of one target. Its Budget limits the rate and concurrency of all tenants together, and its Share
// divides the dispatches fairly among the flows. ReadSignal extracts rate-limit hints from a response, and Backoff computes a
// retry delay if the response names none. Each Budget has a Breaker, which decides whether direct attempts may bypass the
// queue. The Breaker observes every attempt but never delays a queued one.
//
// The package has no clock, goroutine, lock or source of randomness. The caller passes in the time and random numbers, and
// serializes its calls. The package does not depend on jobs or queues.
//
// # Guarantees
//
//   - At a constant rate, any interval of t seconds has at most RPS*(t+Slack)+1 dispatches, for any number of tenants. A
//     lowered rate applies from the next dispatch, which is at most one interval of the new rate away.
//   - Requests are also sent at that rate, with twice the Slack, no matter how long they stalled after their dispatches
//     started.
//   - No dispatch starts while MaxConcurrent or more are in flight. Those of slotless flows have a limit of their own.
//     While all are abandoned (CountAbandoned), one dispatch of another tenant may start beyond the limit.
//   - An adaptive concurrency limit (Settings.Adaptive) never exceeds the configured one or one from a response header. While
//     background flows hold all its slots, one dispatch of another flow may start beyond it.
//   - If the configured limits are divided among nodes (Parts), a Budget uses one share, adjusted by a Loan. Limits from
//     response headers are not divided, because the target addressed them to this node.
//   - Response headers can only lower the configured limits, and not below MinRPS and one dispatch in flight. Such a limit
//     lasts for Settings.HintTTL after it was last received. Then each success raises the rate by 5 %, and a concurrency limit
//     of n rises by one after n successes, up to the configured values.
//   - While two flows have work, each gets its weighted share to within one dispatch of each flow. A flow that gets new work
//     waits for at most one dispatch of every other flow. Virtual time never decreases.
//   - The exception is the first dispatch of a new tenant (Introduce). Newcomers share one queue, which weighs as much as two
//     flows, and at most as all waiting regulars. No stream of one-time tenants can therefore starve a flow. A tenant that comes back
//     may turn up to eight newcomers into ordinary flows, so a stream of such tenants does lengthen the rounds.
//     A new tenant's second job waits until the newcomers that waited at its first have had theirs.
//   - While flows wait for slots, a plain call (Price.Plain) costs the time for which it holds one.
//   - Sibling flows (JoinShare) together get the share of one flow, and one can give its dispatch to another (Lend).
//   - A flow halves its own rate, down to MinRPS, when an attempt signals overload or most of its jobs fail. Attempts that were
//     in flight together halve it once. Each success doubles the rate up to half of what it was before the failures, and from
//     there raises it by 5 %. A Retry-After pauses the flow. Other flows do not wait for it, and it earns no credit meanwhile.
//   - A Breaker stays open exactly until the latest end of the cooldowns requested. It opens only if the response to a direct
//     attempt signals overload, or if three attempts fail to connect with no response in between.
//   - With a cost budget, the dispatches that start in any interval of t seconds cost at most CostPerMinute*(t+Slack)/60, plus
//     the last of them, plus what corrections refund. The budget and the limits of API keys are described at StartMetered.
//   - Finding the next dispatch takes logarithmic time in the number of flows. A waiting flow costs about 200 bytes.
//
// A Target remembers a tenant for at least ten minutes or 16,384 other tenants. A crawler that reuses its addresses
// within that time is no newcomer, and gets a share for each.
//
// # Response headers
//
//	X-Aqueduct-Rps             the target's rate limit; 0 means MinRPS
//	X-Aqueduct-Max-Concurrent  the target's concurrency limit; 0 is ignored
//	Endpoint-Load-Metrics      a rate limit derived from cache utilization, unless the response has an Rps
//	                           header: 2 from 70 %, 0.5 from 90 %, 0.25 from 97 %
//	X-Aqueduct-Slow-Start      whether new flows, and the target after an idle period, start at SlowStartRPS
//	X-Aqueduct-Account-Queue   whether each tenant gets its own queue; if so, the first two headers limit only that tenant
//	X-Aqueduct-Max-Backlog     the backlog limit; only stored for the caller. It expires like the first
//	                           two, except while the target is down or paused and cannot repeat it
//	X-Aqueduct-No-Retry        the job must not be retried
//	Retry-After and similar    when the tenant may send again; read from failures only, see docs/reference/pacing.md
//
// Only ReadOverload reads the headers that affect later direct attempts.
//
// Each X-Aqueduct header has an X-Aquifer alias, which is used if the X-Aqueduct header has no valid value. Malformed values
// are ignored.
package pace
