package egress

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// exchange is one request and response on a pooled HTTP/1.1 connection. It also serves as the response's Body. The caller's
// goroutine writes the request and reads the response.
type exchange struct {
	attempt    *attempt
	pool       *connPool
	conn       *persistConn
	in         *bufio.Reader
	trace      *httptrace.ClientTrace // from the request's context; may be nil
	stopCancel func() bool            // stops the per-request context watch; nil if there is none
	hangUp     *hangup.Watch          // Request.HangUp
	upload     <-chan error           // result of a background write of the request; nil if it was written synchronously
	source     io.Closer              // the open Request.Upload, or nil
	reusable   bool                   // the connection may be reused after the response is read
	body       io.Reader
	bodyErr    error // io.EOF or an error once the body has ended; nil before
}

// exchange sends the request on a pooled connection. If a reused connection fails before any response byte arrives, the
// target is assumed to have closed it while it was idle. The request is then resent on another connection: always if nothing
// was written, otherwise once if its method is safe.
func (a *attempt) exchange(to endpoint) (*http.Response, error) {
	for {
		resp, err := a.exchangeOnce(to)
		switch {
		case err == nil:
			return resp, nil
		case !a.reused || a.receivedAny() || a.abortErr() != nil || errors.Is(err, os.ErrDeadlineExceeded), a.request.HangUp.Passed():
			return nil, err
		case a.wrote():
			a.client.pool.closeIdle(to)
			if !a.allowResend() {
				return nil, err
			}
		}
		a.clearConn()
	}
}

func (a *attempt) exchangeOnce(to endpoint) (*http.Response, error) {
	pool := a.client.pool
	enc := pool.encoders.get()
	if err := enc.write(&a.request, a.url); err != nil {
		enc.free()
		return nil, err
	}
	a.connRequested = true
	pc, reused, err := pool.get(a, to)
	if err != nil {
		enc.free()
		return nil, err
	}
	a.setConn(pc.conn, reused)
	a.pooled, pc.reused, pc.responseBegun, pc.authenticated = pc, reused, false, pc.authenticated || enc.authenticates
	e := &exchange{attempt: a, pool: pool, conn: pc, in: pool.readers.Get().(*bufio.Reader), trace: httptrace.ContextClientTrace(a.Context)}
	if e.trace != nil && e.trace.GotConn != nil {
		e.trace.GotConn(httptrace.GotConnInfo{Conn: pc.conn, Reused: reused})
	}
	e.in.Reset(pc)
	e.watchCancel()
	e.hangUp, enc.user = a.request.HangUp, e
	e.hangUp.Begin(e)
	if !reused && !to.secure && a.isWeb() {
		pool.watchStarvation(pc)
	}
	resp, err := e.run(enc)
	if err != nil {
		e.finish(false)
		return nil, err
	}
	return resp, nil
}

// earlyResponseWait is how long to wait for a response after writing the request has failed. The target may have responded
// and closed the connection without reading the whole request.
const earlyResponseWait = time.Second

func (e *exchange) run(enc *requestEncoder) (*http.Response, error) {
	writeErr := e.send(enc)
	if writeErr != nil && !e.awaitEarlyResponse(writeErr) {
		e.endWait(nil)
		return nil, writeErr
	}
	resp, err := e.receive()
	e.endWait(resp)
	if err != nil {
		return nil, cmp.Or(writeErr, err)
	}
	e.reusable = writeErr == nil && !resp.Close && !closesUnannounced(resp) && !e.hangUp.Passed()
	e.body = resp.Body
	if resp.Body == http.NoBody {
		e.finish(true)
		return resp, nil
	}
	resp.Body = e
	return resp, nil
}

// endWait records that the response has begun, or with nil that the request has failed.
func (e *exchange) endWait(resp *http.Response) {
	e.hangUp.End()
	e.pool.observePinning(e.attempt, resp)
}

// closesUnannounced reports whether the server will close the connection after a response that announces keep-alive. llama.cpp does
// so after each stream. A request that is sent before the close arrives would fail, and could not be retried safely.
func closesUnannounced(resp *http.Response) bool {
	return resp.ContentLength < 0 && resp.Header.Get("Server") == "llama.cpp"
}

// awaitEarlyResponse reports whether a response may have arrived although writing the request failed. If so, it shortens the
// read deadline to at most earlyResponseWait.
func (e *exchange) awaitEarlyResponse(writeErr error) bool {
	a := e.attempt
	if !a.wrote() || a.abortErr() != nil || errors.Is(writeErr, os.ErrDeadlineExceeded) {
		return false
	}
	end := time.Now().Add(earlyResponseWait)
	if !a.deadline.IsZero() && a.deadline.Before(end) {
		end = a.deadline
	}
	return e.conn.SetReadDeadline(end) == nil
}

// receive reads the status line and header of the final response. It passes 1xx responses on.
func (e *exchange) receive() (*http.Response, error) {
	var req *http.Request // nil parses the response as for GET
	if e.attempt.request.Method == http.MethodHead {
		req = &http.Request{Method: http.MethodHead}
	}
	for e.conn.headerBudget = e.pool.maxHeaderBytes; ; {
		resp, err := e.readResponse(req)
		switch {
		case err != nil && e.conn.headerBudget <= 0:
			return nil, fmt.Errorf("%w of %d bytes", errHeaderTooLarge, e.pool.maxHeaderBytes)
		case errors.Is(err, io.ErrUnexpectedEOF) && !e.attempt.receivedAny():
			return nil, errNoResponse
		case err != nil:
			return nil, err
		case resp.StatusCode < http.StatusContinue, resp.StatusCode == http.StatusSwitchingProtocols:
			return nil, fmt.Errorf("%w: %03d", errStatus, resp.StatusCode)
		case resp.StatusCode >= http.StatusOK:
			e.conn.headerBudget = math.MaxInt64
			return resp, nil
		case e.trace != nil && e.trace.Got1xxResponse != nil:
			if err := e.trace.Got1xxResponse(resp.StatusCode, textproto.MIMEHeader(resp.Header)); err != nil {
				return nil, err
			}
		}
		_ = e.attempt.request.Interim.Pass(resp.StatusCode, textproto.MIMEHeader(resp.Header)) // never fails
	}
}

func (e *exchange) readResponse(req *http.Request) (*http.Response, error) {
	if !e.attempt.request.KeepSpelling {
		return readResponse(e.in, req)
	}
	head, err := peekHead(e.in)
	if err != nil {
		return nil, err
	}
	spellings := httpcopy.Spellings(head)
	resp, err := readResponse(e.in, req)
	if err == nil && spellings != "" {
		resp.Header[httpcopy.SpellingHeader] = []string{spellings}
	}
	return resp, err
}

// Read reads the response body. At EOF it releases the connection.
func (e *exchange) Read(p []byte) (int, error) {
	if e.bodyErr != nil {
		return 0, e.bodyErr
	}
	n, err := e.body.Read(p)
	switch err {
	case nil:
	case io.EOF:
		e.bodyErr = io.EOF
		e.finish(true)
	default:
		e.bodyErr = e.attempt.failBody(err)
		e.finish(false)
	}
	return n, e.bodyErr
}

var errClosedBody = errors.New("read on a closed response body")

// Close ends the exchange. If the body was not read to the end, Close closes the connection.
func (e *exchange) Close() error {
	if e.bodyErr == nil {
		e.bodyErr = errClosedBody
		e.finish(false)
	}
	return nil
}

// finish returns the connection to the pool if the exchange completed and left no unread or unwritten bytes. Otherwise it
// closes the connection and waits for the upload goroutine, if there is one.
func (e *exchange) finish(complete bool) {
	notCanceled := e.unwatchCancel()
	keep := complete && e.reusable && notCanceled && e.in.Buffered() == 0 && e.uploadSucceeded()
	e.pool.readers.Put(e.in)
	switch {
	case keep && e.conn.authenticated:
		e.attempt.request.Private.put(e.pool, e.conn)
		return
	case keep:
		e.pool.put(e.conn)
		return
	case complete && e.upload == nil:
		e.conn.shutdown()
		return
	}
	_ = e.conn.Close()
	if e.source != nil {
		_ = e.source.Close() // the upload goroutine may be waiting for it
	}
	if e.upload != nil {
		for range e.upload { // wait for the upload goroutine
		}
	}
}
