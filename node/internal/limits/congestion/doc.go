// Package congestion limits the plain calls to a backend, such as a site's requests, while more of them would only wait or fail there.
//
// Four sources watch the backend. Each changes only its own state, and returns evidence:
//
//	ping.go         trivial requests that are late
//	late_calls.go   real calls that are late, or whose clients all leave
//	failures.go     calls that fail with the most company, and crashes
//	long_polls.go   calls that linger although the backend has room
//
// evidence.go and call_evidence.go apply it to the limits (limit.go), and plain.go admits calls by those.
// relief.go refutes lateness that does not depend on the company. A call's company is the other calls in flight.
// A node that has never seen the backend idle starts from what a peer has learned (learned.go), or doubts its first pings (doubt.go).
//
// A backend's limit starts at 8, and doubles while calls wait, until there is evidence against it:
//
//   - If pings or calls are repeatedly slower than under a light load, the limit falls. It rises once the delays are
//     gone. Calls outweigh pings, because the pinged page may not need the database.
//   - If the slow calls are mostly of one kind, that kind gets its own limit, so slow exports hold back only other
//     exports.
//   - If a kind's clients all leave before even an idle backend would respond, that kind runs one at a time.
//   - If calls fail only under a high load, a ceiling keeps all calls below that load.
//   - If the backend crashes twice at a peak of load, the ceiling becomes half of that load.
//
// Short calls, long polls and responses that wait for a slow reader need no slot. Git clones start at a limit of two,
// because a Git server answers pings until it runs out of memory. A fixed limit of three or more keeps its last slot
// free while short calls keep coming.
//
// Members exchange each backend's shortest ping and current limit every few seconds.
//
// The package has no clock, goroutine or lock.
package congestion
