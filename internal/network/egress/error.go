package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

// Cause classifies why a request got no complete response. Causes lists all values.
type Cause uint8

// The causes of failure. The zero value, Unsendable, indicates a mistake by the caller.
const (
	Unsendable     Cause = iota // the request is invalid
	Blocked                     // the guard blocked the address
	DNS                         // the name did not resolve
	Refused                     // the connection was refused, or the host is unreachable
	ConnectTimeout              // connecting timed out
	TLS                         // the TLS handshake failed, or the peer sent a TLS alert
	Timeout                     // connected, but the response did not complete in time
	Reset                       // the connection broke
	Closed                      // the connection was closed before the first byte of a response
	Truncated                   // the response ended prematurely
	HeaderTooLarge              // the response header exceeds the limit
	Protocol                    // the response is not valid HTTP
	Canceled                    // the request's context was canceled, or the client was closed
)

var causes = [...]string{
	Unsendable: "unsendable", Blocked: "blocked", DNS: "dns", Refused: "refused", ConnectTimeout: "connect_timeout",
	TLS: "tls", Timeout: "timeout", Reset: "reset", Closed: "closed", Truncated: "truncated",
	HeaderTooLarge: "header_too_large", Protocol: "protocol", Canceled: "canceled",
}

// Causes lists every cause.
func Causes() []Cause {
	list := make([]Cause, len(causes))
	for i := range list {
		list[i] = Cause(i)
	}
	return list
}

// String returns the cause's name in logs.
func (c Cause) String() string {
	if int(c) < len(causes) {
		return causes[c]
	}
	return "unknown"
}

// Error describes a request that got no complete response.
type Error struct {
	Cause Cause
	// Sent is true if the target may have read the request and acted on it.
	Sent bool
	Err  error
}

// Error returns the text of the underlying error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

// cause classifies an error of send according to how far the attempt got.
func (a *attempt) cause(err error) Cause {
	aborted := a.abortErr()
	switch {
	case is[*BlockedError](err):
		return Blocked
	case errors.Is(aborted, context.DeadlineExceeded):
		if a.conn == nil {
			return ConnectTimeout
		}
		return Timeout
	case aborted != nil:
		return Canceled
	case a.conn != nil:
		return a.causeConnected(err)
	case a.connRequested:
		return causeConnecting(err)
	default:
		return Unsendable
	}
}

// causeConnecting classifies an error that occurred before the request had a connection.
func causeConnecting(err error) Cause {
	op, _ := errors.AsType[*net.OpError](err)
	limit, ok := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, net.ErrClosed):
		return Canceled // by Client.Close
	case is[*net.DNSError](err):
		return DNS
	case ok && limit.Timeout():
		return ConnectTimeout
	case op != nil && op.Op == "dial":
		return Refused
	default:
		return TLS // the only step between the dial and the request
	}
}

// These are fragments of net/http errors that have no exported value. Each has a test that fails if the text changes.
var (
	textsTooLarge    = []string{"server response headers exceeded", "header list larger than advertised limit"}
	textsCompression = []string{"connection error: COMPRESSION_ERROR"}
	textsProtocol    = []string{"connection error: PROTOCOL_ERROR"}
	textsRejected    = []string{"http2: Transport received GOAWAY from server"}
	textsNeedsHTTP1  = []string{"HTTP_1_1_REQUIRED"}
	textsReset       = []string{"http2: client connection lost", "http2: client connection force closed", "stream error: "}
	textsClosed      = []string{"server closed idle connection", "http2: server sent GOAWAY and closed", "http2: client conn "}
	textsTruncated   = []string{"unexpected EOF reading trailer"}
)

var (
	errHeaderTooLarge = errors.New("the response header exceeds the limit")
	errStatus         = errors.New("the response status is not a final status")
)

// causeConnected classifies an error that occurred after the request got a connection.
func (a *attempt) causeConnected(err error) Cause {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return Timeout
	case errors.Is(err, errHeaderTooLarge), errorContains(err, textsTooLarge), a.headerOverflow(err):
		return HeaderTooLarge
	case errors.Is(err, errNoResponse), rejected(err), errorContains(err, textsClosed):
		return Closed
	case errors.Is(err, io.ErrUnexpectedEOF) && a.receivedAny() && !a.isHTTP2():
		return Truncated
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return Closed
	case errorContains(err, textsReset):
		return Reset
	case isConnBroken(err):
		// A server may close an idle connection at any time. A request that arrives after that causes a reset, which counts
		// as a close.
		if a.reused && !a.receivedAny() {
			return Closed
		}
		return Reset
	case isTLSAlert(err):
		return TLS
	case a.conn != nil && a.conn.readFailed.Load(): // the header looks malformed only because the connection broke
		return Reset
	default:
		return Protocol
	}
}

// causeBody classifies an error from reading the response body.
func (a *attempt) causeBody(err error) Cause {
	aborted := a.abortErr()
	switch {
	case errors.Is(aborted, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return Timeout
	case aborted != nil:
		return Canceled
	case errors.Is(err, io.ErrUnexpectedEOF), errorContains(err, textsTruncated), errorContains(err, textsClosed):
		return Truncated
	case isConnBroken(err), errorContains(err, textsReset):
		return Reset
	default:
		return Protocol
	}
}

// rejected reports whether err guarantees that an HTTP/2 server did not process the request.
func rejected(err error) bool {
	return errors.Is(err, errUnprocessed) || errorContains(err, textsRejected)
}

// isConnBroken reports whether err means that the connection ended without an orderly close.
func isConnBroken(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != opAlert
	}
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func errorContains(err error, texts []string) bool {
	return slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(err.Error(), s) })
}

// isTLSAlert reports whether the peer aborted the TLS connection. A server does that after the handshake if it requires a
// client certificate.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return (ok && op.Op == opAlert) || is[tls.RecordHeaderError](err)
}

// opAlert is the net.OpError.Op that crypto/tls uses for an alert from the peer.
const opAlert = "remote error"

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
