package egress

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"
)

// attempt holds the state of one call of Do: which connection the request got, and how many bytes crossed it. Only the
// goroutine that uses the response may access it.
type attempt struct {
	context.Context // the caller's context
	client          *Client
	request         Request  // the current request; each redirect replaces it
	url             *url.URL // the URL of request
	start           time.Time
	deadline        time.Time // the earlier of the request's and the context's deadline; zero for none

	transport     *http.Transport // nil when the request uses connPool
	transportHost string          // selects transport: the URL's host, or the proxy whose connections all hosts share
	connRequested bool            // the request was valid, and the attempt has asked for a connection
	conn          *conn           // nil until the request has a connection
	pooled        *persistConn    // wraps conn if the request uses connPool
	reused        bool
	sentBase      int64 // conn.sent when the request got the connection
	receivedBase  int64 // conn.received when the request got the connection
	sentEarlier   bool  // this request, or one before a redirect, was already sent on another connection
	resent        bool  // the current request has been sent a second time

	h2               http2Stream // zero unless conn speaks HTTP/2
	unprocessedCount int         // times that an HTTP/2 server did not process the request
}

func newAttempt(ctx context.Context, c *Client, r Request, u *url.URL) *attempt {
	a := &attempt{Context: ctx, client: c, request: r, url: u, start: time.Now(), deadline: r.Deadline}
	if end, ok := ctx.Deadline(); ok && (a.deadline.IsZero() || end.Before(a.deadline)) {
		a.deadline = end
	}
	return a
}

// send sends the current request, through the connection pool for HTTP/1.1 and through a transport otherwise.
func (a *attempt) send() (*http.Response, error) {
	a.sentEarlier = a.sentEarlier || a.conn != nil
	a.connRequested, a.resent = false, false
	a.clearConn()
	via := a.client.dialer.proxyFor(a.url.Host, a.url.Scheme)
	// A WebSocket always gets a tunnel (RFC 6455, 4.1), because a proxy drops the Upgrade header.
	if via.forward = via.proxy != nil && a.url.Scheme == "http" && !a.request.WebSocket; via.forward {
		a.request.Host = ""
		if err := a.client.dialer.checkForwarded(a, a.url); err != nil {
			return nil, err
		}
	}
	a.client.dialer.resume(a.url, via)
	to, pooled := endpointOf(a.url)
	if pooled = pooled && !via.forward && !a.request.WebSocket; pooled {
		a.transport = nil
		if resp, err := a.sendHTTP1(to); !errors.Is(err, errUseHTTP2) {
			return resp, err
		}
	}
	if a.transportHost = a.url.Host; via.forward {
		a.transportHost = via.proxy.Host
	}
	a.transport = a.client.transports.forHost(a.transportHost)
	resp, err := a.roundTrip(via)
	if err != nil && pooled && errorContains(err, textsNeedsHTTP1) {
		return a.fallBackToHTTP1(to, err)
	}
	return resp, err
}

// fallBackToHTTP1 handles HTTP_1_1_REQUIRED, with which IIS rejects a path that has Windows authentication or client
// certificates. It sends the request again, unless a GOAWAY has left open whether the server processed it.
func (a *attempt) fallBackToHTTP1(to endpoint, refusal error) (*http.Response, error) {
	a.client.pool.requireHTTP1(to)
	if a.request.Upload != nil || errorContains(refusal, textsClosed) {
		return nil, refusal
	}
	a.clearConn()
	a.transport = nil
	to.onlyHTTP1 = true
	resp, err := a.exchange(to)
	if errors.Is(err, errUseHTTP2) {
		err = refusal
	}
	return resp, err
}

// sendHTTP1 sends the request through the connection pool, or returns errUseHTTP2.
func (a *attempt) sendHTTP1(to endpoint) (resp *http.Response, err error) {
	chosen, needsHTTP1 := a.client.pool.usesHTTP2(to)
	if err = errUseHTTP2; !chosen {
		resp, err = a.exchange(to)
	}
	if errors.Is(err, errUseHTTP2) && (needsHTTP1 || a.needsOwnConn()) {
		to.onlyHTTP1 = true
		return a.exchange(to)
	}
	return resp, err
}

func (a *attempt) repeatable() bool {
	r := &a.request
	return isSafeMethod(r.Method) && r.Upload == nil && !r.Once && !r.Sends.Last() && !r.Interim.Began()
}

// allowResend reports whether a request that was already written may be sent again, and records the resend. Only a safe
// method is resent, and only once, so a target that closes every connection receives the request at most twice.
func (a *attempt) allowResend() bool {
	if a.resent || !a.repeatable() {
		return false
	}
	a.sentEarlier, a.resent = true, true
	a.request.Sends.Lose()
	return true
}

// setConn assigns c to the request and records its byte counters.
func (a *attempt) setConn(c *conn, reused bool) {
	a.conn, a.reused = c, reused
	a.sentBase, a.receivedBase = c.sent.Load(), c.received.Load()
	if reused && c.name != nil {
		c.name.used.Store(true)
	}
}

// clearConn detaches the attempt from its connection.
func (a *attempt) clearConn() {
	a.closeStream()
	a.conn, a.pooled, a.reused = nil, nil, false
}

// wrote reports whether any bytes were sent on the connection since the request got it. On a shared HTTP/2 connection the
// bytes may belong to another request.
func (a *attempt) wrote() bool { return a.conn != nil && a.conn.sent.Load() > a.sentBase }

// receivedAny reports whether a response may have begun since the request got its connection. A transport exposes only the
// bytes on the wire, which include TLS alerts.
func (a *attempt) receivedAny() bool {
	if a.pooled != nil {
		return a.pooled.responseBegun
	}
	return a.conn != nil && a.conn.received.Load() > a.receivedBase
}

func (a *attempt) isHTTP2() bool { return a.conn != nil && a.conn.speaksHTTP2() }

// abortErr returns an error if the attempt was canceled, its deadline has passed or the client is closed. Otherwise it
// returns nil.
func (a *attempt) abortErr() error {
	switch {
	case a.Err() != nil && errors.Is(context.Cause(a), context.DeadlineExceeded): // the caller's own timeout canceled the context
		return context.DeadlineExceeded
	case a.Err() != nil:
		return a.Err()
	case !a.deadline.IsZero() && !time.Now().Before(a.deadline):
		return context.DeadlineExceeded
	case a.client.dialer.ctx.Err() != nil:
		return net.ErrClosed
	default:
		return nil
	}
}

// underlyingErr returns the real reason for err. On a pooled connection, a cancellation or timeout appears only as an I/O
// error, so underlyingErr substitutes the context's error.
func (a *attempt) underlyingErr(err error) error {
	if a.transport != nil {
		return err
	}
	aborted := a.abortErr()
	switch {
	case is[*BlockedError](err):
		return err
	case a.Err() != nil:
		return context.Cause(a)
	case aborted != nil:
		return aborted
	case a.conn != nil && errors.Is(err, os.ErrDeadlineExceeded): // the connection's deadline may fire slightly early
		return context.DeadlineExceeded
	default:
		return err
	}
}

// fail converts an error of send to an *Error.
func (a *attempt) fail(err error) *Error {
	e := &Error{Cause: a.cause(err), Sent: a.sentEarlier || a.wrote() && !rejected(err), Err: a.underlyingErr(err)}
	if e.Cause == ConnectTimeout {
		e.Err = a.client.dialer.withShortage(e.Err, a.start)
	}
	a.closeStream()
	a.evictIfDead(e.Cause)
	return e
}

// failBody converts an error from reading the response body to an *Error. Sent is true because the target has responded.
func (a *attempt) failBody(err error) *Error {
	e := &Error{Cause: a.causeBody(err), Sent: true, Err: a.underlyingErr(err)}
	a.evictIfDead(e.Cause)
	return e
}

// deadConnSilence is how long a connection may receive nothing before a timeout on it marks it as dead.
const deadConnSilence = 5 * time.Second

// evictIfDead stops using the host's existing connections if they look dead. That is the case when the request timed out on
// a reused or HTTP/2 connection that received nothing for deadConnSilence, or for the whole attempt if that was shorter.
// Later requests would otherwise get the same connection, or an equally old one.
func (a *attempt) evictIfDead(cause Cause) {
	shared := a.conn != nil && (a.reused || a.isHTTP2())
	if cause != Timeout || !shared || a.conn.sinceLastRead() < min(deadConnSilence, time.Since(a.start)) {
		return
	}
	if a.pooled != nil {
		a.client.pool.evictHost(a.pooled.to)
	} else {
		a.client.transports.evictHost(a.transportHost, a.transport)
	}
}
