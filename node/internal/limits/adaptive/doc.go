// Package adaptive finds the least concurrency that keeps a backend at full throughput. It is the algorithm behind
// max_concurrent: auto.
//
// Netflix's concurrency-limits and Envoy's adaptive concurrency filter compare the latency with its minimum. That fails for a
// language model twice: the latency depends on the length of the output, and a batching server gets slower for each request while
// its throughput still rises. This package therefore measures throughput, by experiment.
//
// A Limit stays at its base value most of the time. In between it probes a higher and a lower value in turn, and compares the
// throughput of the probe with that of the base. It keeps the lower of the two values unless the higher one is faster by more than
// a few percent and by more than the measurement's standard error. A measurement ends as soon as it is precise enough, so uniform
// requests need about two rounds of responses, and heavy-tailed ones without token counts need some hundreds of responses.
//
// A small server gives few responses, so the first probe takes a shortcut. If the responses look as if they had waited in a queue, it
// removes that queue in one step. If the server has several slots, that step at most halves the limit.
//
// Probes are slow, so direct evidence overrules them: the requests that a server is seen to run at once (RaiseTo), and its own counts of
// running and waiting requests (reports.go).
//
// A Limit starts at 8. If a server produces 400 tokens a second at 8, 700 at 16 and 710 at 32, it prefers 16. Timeouts,
// rejections and late first bytes also lower it. A server that reports no queue gets twice its running requests, and
// one with a queue gets a quarter more than it runs. One that reports its slots, as llama.cpp does, gets that number.
//
// Background requests, such as the lines of a batch, start at a limit of one and rise from there (background.go).
//
// Plain calls have a limit of their own, in package congestion. Limits holds both for one backend.
//
// Throughput alone cannot show a queue that other clients of the backend share, because more concurrency then wins a larger part
// of the backend. The time to the first byte of a stream shows it. The longer streams wait, the more a higher value must gain.
//
// Nodes that share a backend should form a cluster, in which one node schedules the route. Separate nodes each find a
// limit of their own, and together can send more than the server runs.
//
// A Limit learns only while it is nearly used up. A quiet period therefore neither raises it nor makes it forget the capacity.
//
// The package has no clock, goroutine, lock or source of randomness.
package adaptive
