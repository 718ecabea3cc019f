package pace

import (
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// Signal is the rate-limiting information from one attempt at a target. The zero Signal carries none.
type Signal struct {
	// Status is the HTTP status of the response, or 0 if there was no response.
	Status int
	// Failed reports that the attempt failed and that a later attempt might succeed.
	Failed bool
	// RetryAfter is the retry delay that the target asked for. It is set only for failed attempts. With Throttled it pauses
	// the flow, and otherwise only the job.
	RetryAfter RetryAfter
	// NoRetry reports that the target asked for the job not to be retried.
	NoRetry bool
	// Throttled marks a failure in which the target rejected the request because of a rate limit or its load.
	Throttled bool
	// QueueFull marks a throttled 503 of a server that works and has no room. Like a 429, it is a limit and no outage.
	QueueFull bool
	// Exhausted marks a rejection that no wait can fix, such as an account without credit. It says nothing about other tenants.
	Exhausted bool
	// OfUser marks a rejection by a limit that an application has for each visitor. It says nothing about the target's load.
	OfUser bool
	// Isolated marks a failure that does not signal overload, so the job itself may be the cause. Such failures slow a flow
	// down only when most of its jobs have them.
	Isolated bool
	// Repeated marks a retry. A job that fails again says nothing new about the other jobs of its flow.
	Repeated bool

	// RPS is the rate that the target asks for, across all tenants, in dispatches per second. 0 asks for the minimum.
	RPS Hint[float64]
	// MaxConcurrent is the concurrency limit that the target asks for. It is at least 1.
	MaxConcurrent Hint[int]
	// Utilization is the cache utilization from the target's ORCA load report, where 1 means full.
	Utilization Hint[float64]
	// AccountQueue says whether the target wants a separate queue for each tenant.
	AccountQueue Hint[bool]
	// SlowStart says whether the target wants a slow start after its next idle period.
	SlowStart Hint[bool]
	// MaxBacklog is the most unfinished jobs that the target wants this node to keep for it; 0 means unlimited.
	MaxBacklog Hint[int]

	// Usage is the token usage in the response. The caller sets it if Target.Learn asked for it.
	Usage Usage

	// Served describes a complete response for an adaptive concurrency limit. The caller sets it.
	Served Served
	// TimedOut reports that the target got the request and did not respond in time. The caller sets it.
	TimedOut bool
	// Tenant tells an adaptive concurrency limit which attempts have the same sender. The caller sets it.
	Tenant uint64
	// HungUp reports that the client of a web request left before the response. The caller sets it.
	HungUp bool

	// Unreachable reports that the attempt failed to connect.
	Unreachable bool
	// ConnectError says why. The caller of queue.Turn.ReportFailure sets it.
	ConnectError string
	// Down reports that no server took the request: none listens, its name has no address, or it is still starting.
	Down bool
	// WasUp reports, with Down, that the target has passed a health check before.
	WasUp bool
	// Held reports that the job waits for a member of a pool that is down, while the pool serves other jobs.
	Held bool
	// Overload is set only for direct attempts, by the caller. ReadSignal leaves it empty, because queued jobs are rate-limited
	// instead.
	Overload Overload
}

// ReadResponse classifies a complete response that arrived at now and returns its signal. body is as received and may be nil.
//
// Of the node's own headers, the X-Aqueduct name wins over its X-Aquifer alias, the most conservative of several values wins,
// and a value that cannot be parsed is ignored.
func ReadResponse(status int, h http.Header, body []byte, now time.Time) Signal {
	v := ratelimit.Response(status, h, body, now)
	s := Signal{Status: status}
	if hasHintHeaders(h) {
		s.readHints(h)
	}
	if v.Class == ratelimit.Throttled || v.Class == ratelimit.Transient || v.Exhausted {
		s.Failed, s.Throttled, s.Isolated = true, v.Class == ratelimit.Throttled, !v.Overload
		s.QueueFull = v.QueueFull
		s.RetryAfter, s.Exhausted, s.NoRetry = RetryAfter(v.Wait), v.Exhausted, s.NoRetry || v.Exhausted
	}
	return s
}

// ReadSignal is ReadResponse for a caller that has no body and decides for itself whether the attempt failed. status is 0 if there
// was no response.
func ReadSignal(status int, failed bool, h http.Header, now time.Time) Signal {
	s := ReadResponse(status, h, nil, now)
	switch {
	case !failed:
		s.Failed, s.Throttled, s.Isolated, s.RetryAfter = false, false, false, RetryAfter{}
	case !s.Failed:
		s.RetryAfter = RetryAfter(ratelimit.RetryAfter(h, now))
		s.Failed, s.Isolated = true, true
	}
	return s
}

// hasHintHeaders reports whether a response has an X-Aqueduct or X-Aquifer header or a load report. Most responses have none.
func hasHintHeaders(h http.Header) bool {
	for name := range h {
		addedByPool := strings.HasSuffix(name, "-Backend")
		if strings.HasPrefix(name, "X-Aqu") && !addedByPool || name == orcaHeader {
			return true
		}
	}
	return false
}

// readHints parses the X-Aqueduct and X-Aquifer headers and the load report.
func (s *Signal) readHints(h http.Header) {
	s.NoRetry = parseHint(h, "No-Retry", parseBool, logicalOr).Value
	s.RPS = parseHint(h, "Rps", parseDecimal, minOf)
	s.MaxConcurrent = parseHint(h, "Max-Concurrent", parsePositive, minOf)
	s.Utilization = utilization(h)
	s.AccountQueue = parseHint(h, "Account-Queue", parseSwitch, logicalOr)
	s.SlowStart = parseHint(h, "Slow-Start", parseBool, logicalOr)
	s.MaxBacklog = parseHint(h, "Max-Backlog", parseNonNegative, minNonZero)
}

// throttledAlone reports whether a rejection says nothing about the sender's other jobs, as that of a flex tier.
func (s *Signal) throttledAlone() bool { return s.Throttled && s.Isolated }

// succeeded reports whether the attempt got a response that is not a retryable failure.
func (s *Signal) succeeded() bool { return s.Status != 0 && !s.Failed }

// rate returns the rate limit that the response asks for. ok is false if it asks for none.
func (s *Signal) rate() (rps float64, ok bool) {
	if s.RPS.Given() {
		return max(s.RPS.Value, MinRPS), true
	}
	if s.Utilization.Given() {
		return rateAt(s.Utilization.Value)
	}
	return 0, false
}
