package hold

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// quick is the time within which a 502 or a closed connection means that no server took the request. It covers a proxy's usual
// connect timeouts of 3 and 5 s.
const quick = 6 * time.Second

// Failure is what an attempt says about its host.
type Failure uint8

// The failures.
const (
	Inconclusive Failure = iota
	Unconnected          // no connection, so nothing was sent
	BadHandshake         // like Unconnected, but a URL with the wrong scheme causes it too
	Closed               // a proxy for TCP, such as Docker's, has accepted the connection and closed it
	NoServer             // a proxy for HTTP has no server for the path
	Rejected             // like NoServer, but the response is throttled, which has its own rules for retries
	GaveUp               // a proxy has stopped waiting for a request that has probably run, or an error has Retry-After
	Ran                  // the server has failed the request, or the node has stopped waiting
)

// Unsent reports whether the request cannot have reached the host.
func (f Failure) Unsent() bool { return f == Unconnected || f == BadHandshake }

// lacksServer reports whether the attempt has reached only a proxy, so that it need not use a retry.
func (f Failure) lacksServer() bool { return f == Closed || f == NoServer }

// OfStatus classifies a response that took the given time. The statuses from 520 on are Cloudflare's.
func OfStatus(status int, took time.Duration) Failure {
	switch status {
	case http.StatusBadGateway:
		return IfQuick(NoServer, took)
	case http.StatusServiceUnavailable, 521, 522, 523, 525, 526, 530:
		return NoServer
	case http.StatusGatewayTimeout, 524:
		return GaveUp
	case http.StatusInternalServerError, 520:
		return Ran
	}
	return Inconclusive
}

// IfQuick returns f, or GaveUp if the attempt took long enough for a server to have worked on it.
func IfQuick(f Failure, took time.Duration) Failure {
	if took < quick {
		return f
	}
	return GaveUp
}

// Attempt is a failed attempt.
type Attempt struct {
	Failure Failure
	Error   string // shown to all users of the host
}

// Work describes a job or a webhook before an attempt.
type Work struct {
	ID         [16]byte
	User, Path uint64
	Order      uint64    // sorts the work by its arrival in the queue
	Tried      bool      // it has had an attempt
	Bytes      int64     // what it takes in the store
	Spare      int       // attempts that it has left before its last
	Capped     bool      // it has its own number of retries, which caps the attempts that connect
	Endures    bool      // its retries outlast grace, unless its connections break
	InGrace    bool      // a throttled attempt uses no retry
	Deadline   time.Time // zero if it has none
}

// paysFor reports whether an attempt with the failure uses one of the work's retries, even in an outage.
func (w *Work) paysFor(f Failure) bool {
	return w.Capped || f == GaveUp || f == Ran || f == Rejected && !w.InGrace
}

// Verdict is what a failed attempt means for its work.
type Verdict struct {
	// Held is the hold in which the work now waits, if any. The hold then applies the backoff, so that a response can end it.
	Held Period
	// Free means that the attempt uses no retry.
	Free bool
	// Expected means that the path has had no server for a while, beside others that work. The failure is then no sign of overload.
	Expected bool
	// ChargeFirst means that the work's first attempt counts after all. It was free because nothing was known yet.
	ChargeFirst bool
}

// Period is the time for which work waits for a host. It is zero if the work does not wait.
type Period struct {
	Since, Until time.Time
	// Error describes the latest failure.
	Error string
	// Partial is the number of jobs that wait, if the rest of the host works.
	Partial int
}

// Overlap returns how much of the time between from and to is in the period.
func (p Period) Overlap(from, to time.Time) time.Duration {
	return max(earlier(p.Until, to).Sub(ratemath.Later(p.Since, from)), 0)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
