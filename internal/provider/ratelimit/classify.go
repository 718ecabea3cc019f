// Package ratelimit reads the rate-limit headers and errors of providers, and decides what a response means for its request:
// success, throttled, transient or permanent. Queued jobs, direct attempts and webhooks all use it.
//
// The knowledge about providers is in three tables: rules, waits and buckets. They match the form of a response and never its
// host, so they also work through gateways and for APIs that imitate a provider. docs/reference/pacing.md summarizes the forms for users.
package ratelimit

import (
	"net/http"
	"slices"
	"time"
)

// Class is the kind of a response.
type Class uint8

// The classes.
const (
	// Success is a status below 400 that does not hide a rejection in its body.
	Success Class = iota
	// Throttled means that the target did not execute the request and wants it later.
	Throttled
	// Transient is any other failure that a retry may fix.
	Transient
	// Permanent is a failure that a retry would repeat.
	Permanent
)

// Verdict is the meaning of a response.
type Verdict struct {
	Class Class
	// Overload is set if the response asks the sender to slow down. Every throttled response does, unless it concerns only a flex tier.
	Overload bool
	// QueueFull marks a 503 of a server that works and has no room. It is a limit on concurrency, and no outage.
	QueueFull bool
	// Exhausted marks a permanent failure whose status is normally retried, such as a 429 for an account without credit.
	Exhausted bool
	// Wait is the wait that a throttled or transient response states.
	Wait Wait
}

// Wait is the time after which a target wants the next request.
type Wait struct {
	// Wait is rounded up to whole seconds. It is not capped. Only "Retry-After: 0" makes it less than a second.
	Wait time.Duration
	// Raw is the target's text, even if that could not be parsed, as at most 128 bytes of valid UTF-8.
	Raw string
	// Header is the canonical name of the header that stated the wait, or "" if no header did.
	Header string
	// OK reports whether the response states a wait.
	OK bool
}

// Response classifies a response that arrived at now. body is as received, in its content coding, and may be nil.
func Response(status int, h http.Header, body []byte, now time.Time) Verdict {
	if status < http.StatusBadRequest && !mayHideError(status, h, body) {
		return Verdict{}
	}
	r := &response{status: status, header: h, raw: body, body: flatten(h, body), now: now}
	for _, rule := range rules {
		if slices.Contains(rule.statuses, status) && rule.matches(r) {
			return rule.verdict(r)
		}
	}
	switch {
	case RetryableStatus(status):
		return transient(r)
	case status < http.StatusBadRequest:
		return Verdict{}
	default:
		return Verdict{Class: Permanent}
	}
}

// RetryableStatus reports whether a status is retried when the rest of the response says nothing else.
func RetryableStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooEarly || status == http.StatusTooManyRequests ||
		status >= 500 && status <= 599
}

// RetryAfter returns the wait in the Retry-After header (RFC 9110, 10.2.3), or else in Retry-After-Ms.
func RetryAfter(h http.Header, now time.Time) Wait {
	return retryAfter(&response{header: h, now: now})
}

// response is what the tables inspect.
type response struct {
	status int
	header http.Header
	raw    []byte // the body as received
	body   fields
	now    time.Time
}
