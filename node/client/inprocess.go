package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// InProcess returns a transport that calls a handler directly, without a socket. Responses are streamed: each write of the
// handler blocks until the client has read it. Write deadlines and stalled clients therefore behave as on a real connection.
func InProcess(h http.Handler) http.RoundTripper { return inProcess{h} }

type inProcess struct{ handler http.Handler }

// RoundTrip implements http.RoundTripper. The handler's context is canceled when the request's context ends or the response
// body is closed.
func (t inProcess) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(req.Context())
	near, far := net.Pipe()
	a := &pipeResponseWriter{header: make(http.Header), conn: far, started: make(chan struct{})}
	// Closing the pipe unblocks a handler that is writing and a client that is reading.
	released := context.AfterFunc(ctx, func() { _ = near.Close() })
	go func() {
		a.serve(t.handler, incoming(ctx, req))
		released()
		_ = far.Close()
		cancel()
	}()
	select {
	case <-a.started:
	case <-ctx.Done():
		if err := req.Context().Err(); err != nil {
			return nil, err
		}
		<-a.started // the handler has just returned
	}
	if a.status == 0 {
		return nil, a.panicErr
	}
	return &http.Response{
		Status: fmt.Sprintf("%d %s", a.status, http.StatusText(a.status)), StatusCode: a.status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: a.sent, Body: &pipeBody{writer: a, conn: near, ctx: ctx, cancel: cancel}, ContentLength: -1, Request: req,
	}, nil
}

// incoming is the request as a server would see it.
func incoming(ctx context.Context, req *http.Request) *http.Request {
	r := req.Clone(ctx)
	r.RequestURI = req.URL.RequestURI()
	r.URL = &url.URL{Path: req.URL.Path, RawPath: req.URL.RawPath, RawQuery: req.URL.RawQuery}
	r.RemoteAddr = "in-process"
	if r.Host == "" {
		r.Host = req.URL.Host
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	return r
}

// pipeResponseWriter is the http.ResponseWriter of an in-process request. The handler's goroutine owns it. The client may
// read status and sent after started is closed, and panicErr after the pipe is closed.
type pipeResponseWriter struct {
	header   http.Header
	conn     net.Conn
	once     sync.Once
	started  chan struct{}
	status   int         // 0 if the handler panicked before it responded
	sent     http.Header // snapshot of header when the response started
	panicErr error       // the handler's panic
	// aborted is set once a write has failed or has a deadline in the past, which is how a handler breaks a response.
	aborted atomic.Bool
}

func (a *pipeResponseWriter) serve(h http.Handler, r *http.Request) {
	defer func() {
		if v := recover(); v != nil { // as in net/http, a panic in one request must not end the process
			a.panicErr = fmt.Errorf("handler panicked: %v", v)
			a.start(0)
		}
	}()
	h.ServeHTTP(a, r)
	a.start(http.StatusOK)
	_ = r.Body.Close()
}

func (a *pipeResponseWriter) start(status int) {
	a.once.Do(func() {
		a.status, a.sent = status, a.header.Clone()
		close(a.started)
	})
}

// Header implements http.ResponseWriter, as do WriteHeader and Write.
func (a *pipeResponseWriter) Header() http.Header { return a.header }

// WriteHeader starts the response. It drops an informational one, such as 103.
func (a *pipeResponseWriter) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		a.start(status)
	}
}

// Write returns when the client has read all of p.
func (a *pipeResponseWriter) Write(p []byte) (int, error) {
	a.start(http.StatusOK)
	n, err := a.conn.Write(p)
	if err != nil {
		a.aborted.Store(true)
	}
	return n, err
}

// FlushError is for http.ResponseController. It only starts the response, because writes are not buffered.
func (a *pipeResponseWriter) FlushError() error {
	a.start(http.StatusOK)
	return nil
}

// SetWriteDeadline is for http.ResponseController.
func (a *pipeResponseWriter) SetWriteDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		a.aborted.Store(true)
	}
	return a.conn.SetWriteDeadline(t)
}

// pipeBody is the client's end of an in-process response body.
type pipeBody struct {
	writer *pipeResponseWriter
	conn   net.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

// Read returns the handler's output as soon as it is written.
func (b *pipeBody) Read(p []byte) (int, error) {
	n, err := b.conn.Read(p)
	switch {
	case errors.Is(err, io.EOF) && b.writer.panicErr != nil:
		err = b.writer.panicErr
	case errors.Is(err, io.EOF) && b.writer.aborted.Load():
		err = io.ErrUnexpectedEOF
	case errors.Is(err, io.ErrClosedPipe) && b.ctx.Err() != nil:
		err = b.ctx.Err()
	}
	return n, err
}

// Close cancels the handler's context.
func (b *pipeBody) Close() error {
	b.cancel()
	return b.conn.Close()
}
