package dispatch

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Outcome is the result of an attempt.
type Outcome struct {
	// Status and Header come from the response. They are 0 and nil if no response header arrived. If Class is set, the
	// response is incomplete and its status does not decide the job's outcome.
	Status int
	Header http.Header
	// Body is the part of the response body that was read. It is nil if Class is set.
	Body      []byte
	Truncated bool // the response body was longer than Body
	NoRoom    bool // Truncated is set because the node had neither disk space nor memory
	Trailer   http.Header
	// Socket is the target's connection after a WebSocket handshake, which only a Call.Sink can ask for. The caller must close it.
	Socket io.ReadWriteCloser
	// Standing is the unread body of a standing stream, to which the same applies. Closing it interrupts a read.
	Standing io.ReadCloser

	// Class is the kind of failure if there is no complete response, and empty otherwise. Err is the underlying error.
	Class job.ErrorClass
	Err   error
	// MaybeExecuted marks a failed attempt whose request the target may have read.
	MaybeExecuted bool
	// NoRetry is set if a retry is pointless: the target said so, or the request cannot be sent.
	NoRetry bool
	// Throttled is set if the target rejected the request because of a rate limit or its load, whatever the status.
	Throttled bool
	// Unaccepted marks a response that require_2xx makes a failure. The caller sets it.
	Unaccepted bool
	// ErrorInBody marks a model's 200 whose body reports an error or holds no result. The client gets that response as it is.
	ErrorInBody bool
	// Silent marks an attempt that failed after the response's headers and before any output. The caller sets it.
	Silent bool
	// CountedByCarrier is set if the member that has carried the response records the call's usage. The caller sets it.
	CountedByCarrier bool

	StartedAt time.Time
	Took      time.Duration
}

// classes maps each egress cause to the error class that clients see.
var classes = map[egress.Cause]job.ErrorClass{
	egress.Unsendable:     job.Internal,
	egress.Blocked:        job.BlockedTarget,
	egress.DNS:            job.DNS,
	egress.Refused:        job.ConnectRefused,
	egress.ConnectTimeout: job.ConnectTimeout,
	egress.TLS:            job.TLS,
	egress.Timeout:        job.Timeout,
	egress.Reset:          job.ConnReset,
	egress.Closed:         job.ConnClosed,
	egress.Truncated:      job.ResponseTruncated,
	egress.HeaderTooLarge: job.HeaderTooLarge,
	egress.Protocol:       job.ProtocolError,
	egress.Canceled:       job.Internal,
}

// deadlineSlack is how much earlier than its deadline a connection may report a timeout.
const deadlineSlack = time.Millisecond

// fail records the error of an attempt whose timeout was limit.
func (o *Outcome) fail(err error, limit time.Duration) {
	o.Err = err
	e, ok := errors.AsType[*egress.Error](err)
	if !ok {
		o.Class, o.NoRetry = job.Internal, true
		return
	}
	o.Class, o.MaybeExecuted, o.NoRetry = classes[e.Cause], e.Sent, e.Cause == egress.Unsendable
	if limit > 0 && o.Took >= limit-deadlineSlack {
		switch e.Cause {
		case egress.Timeout:
			o.Err = &timeoutError{fmt.Sprintf("no complete response within %v", limit), err}
		case egress.ConnectTimeout:
			o.Err = &timeoutError{fmt.Sprintf("no connection within %v", limit), err}
		}
	}
}

// Retryable reports whether a retry may succeed: the response was missing, incomplete, throttled, unaccepted or a transient
// failure, and nothing rules a retry out.
func (o Outcome) Retryable() bool {
	if o.NoRetry || o.Class.Final() {
		return false
	}
	return o.Class != "" || o.Throttled || o.Unaccepted || ratelimit.RetryableStatus(o.Status)
}

// signal returns the attempt's feedback for the target's rate limiter.
func (o Outcome) signal() pace.Signal {
	now := o.StartedAt.Add(o.Took)
	if o.Class != "" {
		return pace.ReadSignal(o.Status, o.Retryable(), o.Header, now)
	}
	return pace.ReadResponse(o.Status, o.Header, o.Body, now)
}

// Reason describes why the attempt failed, with the error text or the response status.
func (o Outcome) Reason() string {
	if o.Err != nil {
		return redactAddresses(o.Err)
	}
	return "upstream returned " + strconv.Itoa(o.Status)
}

// Canceled reports whether the attempt ended because its context was canceled, as at shutdown. Such an outcome says nothing
// about the target.
func (o Outcome) Canceled() bool {
	e, ok := errors.AsType[*egress.Error](o.Err)
	return ok && e.Cause == egress.Canceled
}

// unreachableAfter is how long connecting must have taken before a timeout marks the target as unreachable. TCP resends a
// lost SYN after one second (RFC 6298, 2.1), and a job's own timeout may be shorter than that.
const unreachableAfter = time.Second

// unreachable reports whether no connection to the target could be established. It returns false if an earlier request of
// the attempt was sent, for example before a redirect.
func (o Outcome) unreachable() bool {
	switch o.Class {
	case job.ConnectRefused, job.DNS, job.TLS:
		return !o.MaybeExecuted
	case job.ConnectTimeout:
		return !o.MaybeExecuted && o.Took >= unreachableAfter
	}
	return false
}

// failedLocally reports whether the attempt failed within the node, and so carries no feedback for the rate limiter.
func (o Outcome) failedLocally() bool {
	return o.Class == job.Internal || o.Class == job.BlockedTarget || o.NoSocket()
}

// NoSocket reports whether nothing was sent, because the node had no file descriptor or memory for a socket.
func (o Outcome) NoSocket() bool {
	return o.Err != nil && !o.MaybeExecuted && dialerr.Shortage(o.Err) != nil
}
