package pace

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// Overload is what the response to a direct attempt means for later direct attempts. The zero value means no overload.
type Overload struct {
	Kind   BreakerKind // BreakerClosed if direct attempts may continue
	Reason BreakerReason
	// RetryAfter is the delay that the target asked for, or 0 if it asked for none. The value is untrusted and may be extremely
	// long.
	RetryAfter time.Duration
}

// Rejects reports whether the response itself signals overload, and not only that the target has a queue.
func (o Overload) Rejects() bool { return o.Kind != BreakerClosed && o.Reason == Overloaded }

// ReadOverload is like Signal.ReadOverload, for a response whose body is not available.
func ReadOverload(status int, h http.Header, now time.Time) Overload {
	s := ReadResponse(status, h, nil, now)
	return s.ReadOverload(h, now)
}

// ReadOverload returns what the response of s, whose headers are h, means for later direct attempts. The first match counts:
//
//	Endpoint-Load-Metrics     a cache that is at least 70 % full                           BreakerReroute
//	X-Aqueduct-Reroute-Codes  a list with the status; if absent, 503 or 529                BreakerReroute
//	X-Aqueduct-Queue-Codes    a list with the status; if absent, 429 or other throttling   BreakerQueue
//	X-Aqueduct-Queue-Active   true                                                         BreakerQueue
//
// A list has statuses from 100 to 599 and classes from 1xx to 5xx. It applies to this response only. A 429 for an
// exhausted account is not overload.
func (s *Signal) ReadOverload(h http.Header, now time.Time) Overload {
	unavailable := s.Status == http.StatusServiceUnavailable || s.Status == statusOverloaded
	o := Overload{Reason: Overloaded, RetryAfter: s.RetryAfter.Wait}
	switch {
	case highLoad(s.Utilization), listed(h, "Reroute-Codes", s.Status, unavailable):
		o.Kind = BreakerReroute
	case listed(h, "Queue-Codes", s.Status, s.Status == http.StatusTooManyRequests && !s.Exhausted || s.Throttled && !unavailable):
		o.Kind = BreakerQueue
	case parseHint(h, "Queue-Active", parseBool, logicalOr).Value:
		o.Kind, o.Reason = BreakerQueue, QueueActive
	default:
		return Overload{}
	}
	if !s.Failed {
		o.RetryAfter = ratelimit.RetryAfter(h, now).Wait
	}
	return o
}

// statusOverloaded is the status by which Anthropic and others signal overload.
const statusOverloaded = 529

// highLoad reports whether a load report shows a cache utilization of 70 % or more.
func highLoad(fill Hint[float64]) bool {
	_, ok := rateAt(fill.Value)
	return fill.Given() && ok
}

// listed reports whether a status is in the list of a header. It returns fallback if there is no list that can be parsed.
func listed(h http.Header, name string, status int, fallback bool) bool {
	list := parseHint(h, name, func(code string) (match, ok bool) { return covers(code, status) }, logicalOr)
	if list.Given() {
		return list.Value
	}
	return fallback
}

// covers reports whether a list entry such as "503" or "5xx" matches a status. ok is false if the entry is malformed.
func covers(code string, status int) (match, ok bool) {
	if len(code) != 3 || code[0] < '1' || code[0] > '5' {
		return false, false
	}
	if code[1:] == "xx" {
		return status/100 == int(code[0]-'0'), true
	}
	n, ok := parseDigits(code)
	return int64(status) == n, ok
}
