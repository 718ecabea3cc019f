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
// The package has no clock, goroutine or lock.
package congestion
