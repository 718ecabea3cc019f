package egress

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// An HTTP/2 connection is pinged after it has received nothing for pingAfter. A lower value would detect dead connections
// sooner, but targets that limit pings might close the connection.
const (
	pingAfter   = 15 * time.Second
	pingTimeout = 15 * time.Second
)

const (
	writeBufferBytes = 4 << 10
	readBufferBytes  = 4 << 10
)

// newTransport returns a transport with the pool's dialer, TLS configuration and limits.
func (p *connPool) newTransport() *http.Transport {
	return &http.Transport{
		Proxy:                  checkResend,
		DialContext:            p.dialForTransport,
		DialTLSContext:         p.dialTLSForTransport,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true,
		MaxIdleConns:           p.maxIdle,
		MaxIdleConnsPerHost:    maxIdleConnsPerHost,
		IdleConnTimeout:        idleConnTimeout,
		MaxResponseHeaderBytes: p.maxHeaderBytes,
		WriteBufferSize:        writeBufferBytes,
		ReadBufferSize:         readBufferBytes,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout},
	}
}

func (p *connPool) dialForTransport(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := p.dialer.dial(ctx, network, address, tripOf(ctx).via)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (p *connPool) dialTLSForTransport(ctx context.Context, network, address string) (net.Conn, error) {
	if offered, ok := ctx.Value(adoptionKey{}).(*atomic.Pointer[tls.Conn]); ok {
		if c := offered.Swap(nil); c != nil {
			return c, nil
		}
		return nil, errAdoptionEnded
	}
	c, err := p.dialForTransport(ctx, network, address)
	if err != nil {
		return nil, err
	}
	protocols := p.tls.NextProtos
	if tripOf(ctx).webSocket {
		protocols = nil // an upgrade needs HTTP/1.1
	}
	secure, err := p.handshake(ctx, c, address, protocols)
	if err != nil {
		return nil, err
	}
	return secure, nil
}

// tripContext is the context of a request in the transport. It carries the attempt to the transport's hooks.
type tripContext struct {
	context.Context
	attempt   *attempt // not for a dial, which may outlive it
	via       proxyHop
	webSocket bool
	trace     httptrace.ClientTrace
}

type tripKey struct{}

// Value returns t for tripKey, so that a hook can find the attempt from the request.
func (t *tripContext) Value(key any) any {
	if key == (tripKey{}) {
		return t
	}
	return t.Context.Value(key)
}

// tripOf returns the trip of a request's context. It is nil only for the request of adoptHTTP2.
func tripOf(ctx context.Context) *tripContext {
	t, _ := ctx.Value(tripKey{}).(*tripContext)
	return t
}

func (t *tripContext) gotConn(info httptrace.GotConnInfo) {
	a, under := t.attempt, info.Conn
	secure, isTLS := under.(*tls.Conn)
	if isTLS {
		under = secure.NetConn()
	}
	c, ok := under.(*conn)
	if !ok {
		return
	}
	if isTLS && (c.speaksHTTP2() || secure.ConnectionState().NegotiatedProtocol == alpnHTTP2) {
		a.setConn(c, c.speaksHTTP2()) // info.Reused also counts the request of adoptHTTP2
		a.openStream(c)
	} else {
		a.setConn(c, info.Reused)
	}
	if c.name != nil && c.onRetire.Load() == nil && !a.request.WebSocket {
		selector, host, used := a.client.transports, a.transportHost, a.transport
		c.onRetire.Store(new(func() { selector.avoid(host, used) }))
	}
}

// roundTrip sends the request through the transport. If a reused connection proves closed before anything was written,
// roundTrip tries the next connection, and finally a new one. The transport does that by itself only if the body fits in its
// buffer.
func (a *attempt) roundTrip(via proxyHop) (*http.Response, error) {
	header, err := a.request.header()
	if err != nil {
		return nil, err
	}
	ctx, cancel := a.Context, context.CancelFunc(func() {})
	if !a.deadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, a.deadline)
	}
	a.request.HangUp.Begin(a.request.Cancel)
	a.request.HangUp.Sent(a.request.Cancel) // unlike a half-close, a cancellation need not wait for the write
	defer a.request.HangUp.End()
	t := &tripContext{Context: ctx, attempt: a, via: via, webSocket: a.request.WebSocket}
	t.trace.GotConn = t.gotConn
	traced := a.request.Interim.Trace(httptrace.WithClientTrace(t, &t.trace))
	for {
		a.connRequested = false
		a.clearConn()
		resp, err := a.transport.RoundTrip(a.httpRequest(traced, header))
		switch {
		case err == nil && a.request.WebSocket && switchesToWebSocket(resp):
			cancel() // the transport has given up the connection
			if a.request.KeepSpelling {
				resp.Header[httpcopy.SpellingHeader] = []string{handshakeSpellings}
			}
			return resp, nil
		case err == nil && resp.StatusCode < http.StatusOK:
			err = errors.Join(errStatus, resp.Body.Close())
			cancel()
			return nil, err
		case err == nil:
			resp.Body = a.wrapBody(resp.Body, cancel)
			return resp, nil
		case !a.reused || a.wrote() || a.abortErr() != nil || a.isHTTP2():
			cancel()
			return nil, err
		}
	}
}

// handshakeSpellings are those of RFC 6455, which some small clients require. The transport does not report the backend's own.
const handshakeSpellings = "Sec-WebSocket-Accept,Sec-WebSocket-Protocol,Sec-WebSocket-Extensions"

func switchesToWebSocket(resp *http.Response) bool {
	_, writable := resp.Body.(io.Writer)
	return resp.StatusCode == http.StatusSwitchingProtocols && writable && httpcopy.IsWebSocket(resp.Header)
}

func (a *attempt) httpRequest(ctx context.Context, header http.Header) *http.Request {
	r := http.Request{
		Method: a.request.Method, URL: a.url, Host: cmp.Or(a.request.Host, a.url.Host), Header: header,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Body: http.NoBody,
	}
	for name, values := range header {
		r.Close = r.Close || slices.ContainsFunc(values, func(value string) bool { return authenticatesConn(name, value) })
	}
	if u := a.request.Upload; u != nil {
		r.Body, r.ContentLength = a.unevenly(u.Open()), u.Size()
		body := r.Body
		context.AfterFunc(ctx, func() { _ = body.Close() }) // a canceled round trip waits for its read
	} else if a.request.bodySize() > 0 {
		r.GetBody = func() (io.ReadCloser, error) { return a.unevenly(io.NopCloser(a.request.openBody())), nil }
		r.Body, _ = r.GetBody()
		r.ContentLength = a.request.bodySize()
	}
	return r.WithContext(ctx)
}

var errNoResponse = errors.New("the connection was closed before a response arrived")

// checkResend is the transport's proxy hook, which the transport also calls before it repeats a request on its own.
// A repeat is allowed if nothing was written or an HTTP/2 server did not process the request. Otherwise the target may
// have acted on it: only a safe method is repeated, once, even if the request has an Idempotency-Key header.
func checkResend(req *http.Request) (*url.URL, error) {
	t := tripOf(req.Context())
	if t == nil {
		return nil, nil
	}
	a := t.attempt
	a.connRequested = true
	switch {
	case a.isHTTP2(): // repeats a request only after GOAWAY or REFUSED_STREAM (RFC 9113, 8.7)
		if a.unprocessedCount++; a.unprocessedCount > maxUnprocessed {
			return nil, errUnprocessed
		}
	case a.wrote() && !a.allowResend():
		return nil, errNoResponse
	}
	a.clearConn()
	if t.via.forward {
		return t.via.proxy, nil
	}
	return nil, nil
}

func (a *attempt) wrapBody(body io.ReadCloser, cancel context.CancelFunc) io.ReadCloser {
	s := &transportBody{ReadCloser: body, attempt: a, cancel: cancel}
	if body != http.NoBody && a.request.Method != http.MethodHead {
		return s
	}
	_ = s.Close() // there is nothing to read
	return http.NoBody
}

// transportBody is the body of a response that came through the transport.
type transportBody struct {
	io.ReadCloser
	attempt *attempt
	cancel  context.CancelFunc
}

// Read returns an *Error if the rest cannot be read.
func (s *transportBody) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // a reader returns io.EOF unwrapped
		err = s.attempt.failBody(err)
	}
	return n, err
}

// Close ends the exchange.
func (s *transportBody) Close() error {
	err := s.ReadCloser.Close()
	s.attempt.closeStream()
	s.cancel()
	return err
}
