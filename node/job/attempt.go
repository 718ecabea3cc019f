package job

import "github.com/aquifer-fleet/aquifer/internal/wire/waitreason"

// ErrorClass says why an attempt got no response. The set of classes is closed. GET /jobs/{id} reports the class.
type ErrorClass string

// The error classes. A class for which Final returns true fails the job without a retry.
const (
	ConnectRefused    ErrorClass = "connect_refused"             // the host refused the connection
	ConnectTimeout    ErrorClass = "connect_timeout"             // connecting timed out
	DNS               ErrorClass = "dns"                         // the name did not resolve
	TLS               ErrorClass = "tls"                         // the TLS handshake failed
	Timeout           ErrorClass = "timeout"                     // connected, but the response did not complete in time
	ConnReset         ErrorClass = "conn_reset"                  // the connection broke
	ConnClosed        ErrorClass = "conn_closed_before_response" // closed before the first byte of a response
	ResponseTruncated ErrorClass = "response_truncated"          // the response body ended early
	HeaderTooLarge    ErrorClass = "response_header_too_large"   // the response headers exceed the size limit
	ProtocolError     ErrorClass = "protocol_error"              // the response is not valid HTTP
	BlockedTarget     ErrorClass = "blocked_target"              // the egress guard blocked the address
	DeadlineExceeded  ErrorClass = "execution_deadline_exceeded" // the job's deadline passed before it was sent
	CrashedWorker     ErrorClass = "crashed_worker"              // a crash or a shutdown of the node interrupted the attempt
	Cancelled         ErrorClass = "cancelled"                   // a client cancelled the job during the attempt
	GroupUnavailable  ErrorClass = "group_unavailable"           // the results of the job's group could not be read
	Internal          ErrorClass = "internal"                    // a bug in the node
)

// ErrorClasses lists every class.
func ErrorClasses() []ErrorClass {
	return []ErrorClass{
		ConnectRefused, ConnectTimeout, DNS, TLS, Timeout, ConnReset, ConnClosed, ResponseTruncated,
		HeaderTooLarge, ProtocolError, BlockedTarget, DeadlineExceeded, CrashedWorker, Cancelled,
		GroupUnavailable, Internal,
	}
}

// Final reports whether a retry would fail in the same way.
func (c ErrorClass) Final() bool {
	return c == BlockedTarget || c == DeadlineExceeded || c == HeaderTooLarge
}

// Attempt records one request to the job's target.
type Attempt struct {
	Number     int        `cbor:"1,keyasint"` // from 1
	StartedAt  int64      `cbor:"2,keyasint"` // Unix ms
	DurationMS int64      `cbor:"3,keyasint"`
	Status     int        `cbor:"4,keyasint,omitempty"` // HTTP status; 0 if there was no response
	Error      ErrorClass `cbor:"5,keyasint,omitempty"` // empty if there was a response
	// Late marks a response that arrived after a later attempt had begun. It did not affect the job's outcome.
	Late bool `cbor:"6,keyasint,omitempty"`
	// RetryWaitMS is how long the job waits for its next attempt; 0 if this one was the last.
	RetryWaitMS int64 `cbor:"7,keyasint,omitempty"`
	// MaybeExecuted marks a failed attempt whose request the target may have read.
	MaybeExecuted bool `cbor:"8,keyasint,omitempty"`
	// Asked is set if RetryWaitMS is the delay that the target requested rather than the node's own backoff.
	Asked bool `cbor:"10,keyasint,omitempty"`
	// WaitReason is the main reason of the wait in the queue before this attempt.
	WaitReason waitreason.Reason `cbor:"20,keyasint,omitempty"`
	// InputTokens and OutputTokens are the usage in a model's response, or 0 if the node has read none.
	InputTokens  int32 `cbor:"12,keyasint,omitempty"`
	OutputTokens int32 `cbor:"13,keyasint,omitempty"`
	// RetryAfter is the retry delay exactly as the target sent it, or empty if the target sent none.
	RetryAfter string `cbor:"9,keyasint,omitempty"`
	// Member is the ID of the pool member that got the request. It is empty for a job with a URL.
	Member string `cbor:"11,keyasint,omitempty"`
}
