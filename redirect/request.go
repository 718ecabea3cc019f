package redirect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// errNotSent marks a request that never had a connection, so the other region certainly does not have it.
var errNotSent = errors.New("could not connect")

// patience says how long a request waits for the response headers of a silent node.
type patience int

const (
	// untilLost is for a request that cannot be sent elsewhere. It waits for lostAfter.
	untilLost patience = iota
	// untilDown is for a request that can. It ends as soon as the node is found silent.
	untilDown
)

// do sends a signed request to a node of another region, and keeps the table up to date: a response is a sign of life, and
// a failure marks the node as down unless the request's context has ended. The error wraps errNotSent if the request
// never had a connection.
//
// The node is probed until the caller closes the response body. If it goes silent, the request or the read of the body
// fails with errSilent. A slow response of a node that responds to probes has no time limit.
func (rt *Router) do(req *http.Request, n nodeAddr, wait patience) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	open := &openRequest{cancel: cancel}
	open.impatient.Store(wait == untilDown)
	open.stall.Begin()
	forget := rt.table.track(n, open)

	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	resp, err := rt.transport.RoundTrip(req.WithContext(traced))
	if err != nil {
		forget()
		cancel(nil)
		if !connected.Load() {
			err = fmt.Errorf("%w: %w", errNotSent, err)
		}
		if req.Context().Err() == nil {
			rt.markDown(n.region, n.url, err)
		}
		return nil, err
	}
	open.impatient.Store(false)
	open.stall.End()
	rt.table.update(n.region, n.url, func(e *endpoint) { e.heard, e.silence = time.Now(), 0 })
	conn, upgraded := resp.Body.(io.ReadWriteCloser)
	body := &trackedBody{ReadCloser: open.stall.Watch(resp.Body), request: open, forget: forget}
	resp.Body = body
	if upgraded {
		context.AfterFunc(ctx, func() { _ = conn.Close() }) // The transport no longer watches the context.
		resp.Body = struct {
			*trackedBody
			io.Writer
		}{body, conn}
	}
	return resp, nil
}

// openRequest is a request to another region whose response has not been closed. It is safe for concurrent use.
type openRequest struct {
	cancel    context.CancelCauseFunc
	impatient atomic.Bool
	stall     httpcopy.Stall
}

// trackedBody is the response body of an openRequest.
type trackedBody struct {
	io.ReadCloser
	request *openRequest
	forget  func()
}

// Close hangs up at once. Without the cancellation, the transport would read on for a while to reuse the connection, and the
// other region would count a result in that time as delivered.
func (b *trackedBody) Close() error {
	b.request.cancel(nil)
	b.forget()
	return b.ReadCloser.Close()
}

// track adds an open request to its node. The returned function removes it.
func (t *table) track(n nodeAddr, r *openRequest) (forget func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.find(n.region, n.url)
	if e == nil { // Discovery has dropped the node since the caller chose it.
		e = newEndpoint(n.url)
		e.unlisted = true
		t.regions[n.region] = append(t.regions[n.region], e)
	}
	e.requests[r] = struct{}{}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(e.requests, r)
	}
}

// abortRequests cancels the requests that have waited long enough for a silent node.
func (t *table) abortRequests() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, nodes := range t.regions {
		for _, e := range nodes {
			if !e.silent() {
				continue
			}
			for r := range e.requests {
				if r.impatient.Load() || e.silence >= lostAfter && r.stall.Exceeds(lostAfter) {
					r.cancel(errSilent)
				}
			}
		}
	}
}
