package client

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

// resentHeader marks a call that may have arrived before. The node rejects it, with the same header, if it could run twice.
const resentHeader = "X-Aqueduct-Resent"

// sendCall sends a route's call until its response begins.
func (d *download) sendCall(node *Client, call *http.Request, body []byte) (*http.Response, error) {
	probe := request{method: http.MethodGet, path: "/results/call", header: followUpHeader(call.Header)}
	probe.header.Set(keyHeader, call.Header.Get(keyHeader))
	var lost error // of the first connection that may have delivered the call
	for {
		req := withBody(d.watchdog.connect(d.conns), call, body)
		if lost != nil {
			req.Header.Set(resentHeader, "true")
		}
		stop := d.watchdog.watch(node, probe)
		resp, err := node.transport.RoundTrip(req)
		stop()
		switch {
		case err == nil && lost != nil && resp.Header.Get(resentHeader) != "":
			_ = resp.Body.Close() // the caller gets the error that it would have had directly
			return nil, lost
		case err == nil, !d.reconnect.wait(d.conns, err):
			return resp, err
		case lost == nil && !isDialError(err):
			lost = err
		}
	}
}

// withBody returns a copy of req with an unread body.
//
// If a reused HTTP/1 connection breaks, net/http itself repeats a request that has an idempotency key, and that repeat would lack
// resentHeader. Only a body that cannot be rewound prevents it. HTTP/2 repeats only what the server has not processed.
func withBody(ctx context.Context, req *http.Request, body []byte) *http.Request {
	var unanswered atomic.Bool
	r := req.Clone(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaderField: func(name string, _ []string) {
			if name == keyHeader { // HTTP/2 writes it in lower case
				unanswered.Store(true)
			}
		},
		GotFirstResponseByte: func() { unanswered.Store(false) },
	}))
	r.ContentLength, r.Body, r.GetBody = int64(len(body)), nil, nil
	if len(body) == 0 && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		return r
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.GetBody = func() (io.ReadCloser, error) {
		if unanswered.Load() {
			return nil, fmt.Errorf("the connection broke before the response: %w", io.ErrUnexpectedEOF)
		}
		return io.NopCloser(bytes.NewReader(body)), nil
	}
	return r
}
