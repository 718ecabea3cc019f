package pilot

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
)

// meter is a loopback reverse proxy that records every attempt that is sent to the backend. Both bursts use a meter, so the figures
// of both come from the same place and not from the node's own accounting.
type meter struct {
	server    *http.Server
	transport *http.Transport

	mu       sync.Mutex // guards the fields below
	attempts []meteredAttempt
	lastErr  error
}

type meteredAttempt struct {
	start, end time.Time
	outcome    outcome // empty while the attempt is in flight
}

func (p *pilot) startMeter(ctx context.Context) (*meter, error) {
	m := &meter{transport: &http.Transport{
		DialContext: p.env.Deps.Dial, ForceAttemptHTTP2: true, DisableCompression: true, MaxIdleConnsPerHost: maxRequests,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, Renegotiation: tls.RenegotiateFreelyAsClient},
	}}
	var err error
	m.server, err = loopback.Serve(ctx, p.env.Deps, &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = p.backend.Scheme, p.backend.Host, ""
			r.Out.URL.RawQuery = r.In.URL.RawQuery
		},
		Transport: m,
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		// The caller must see a broken connection, and not a 502 that the backend never sent.
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.Close()
			}
		},
	})
	return m, err
}

func (m *meter) url() string { return "http://" + m.server.Addr }

func (m *meter) close() {
	_ = m.server.Close()
	m.transport.CloseIdleConnections()
}

// RoundTrip sends one attempt to the backend. The attempt ends before the caller can see the end of the response, so the caller's
// next attempt never overlaps it.
func (m *meter) RoundTrip(req *http.Request) (*http.Response, error) {
	finish := m.begin()
	resp, err := m.transport.RoundTrip(req)
	switch {
	case err != nil:
		m.mu.Lock()
		m.lastErr = err
		m.mu.Unlock()
		finish(outcomeBroken)
	case resp.ContentLength == 0 || req.Method == http.MethodHead:
		finish(outcomeOf(resp.StatusCode))
	default:
		resp.Body = &meteredBody{ReadCloser: resp.Body, complete: outcomeOf(resp.StatusCode), finish: finish}
	}
	return resp, err
}

// begin records the start of an attempt. The first call of finish records its end.
func (m *meter) begin() (finish func(outcome)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := len(m.attempts)
	m.attempts = append(m.attempts, meteredAttempt{start: time.Now()})
	return func(o outcome) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if a := &m.attempts[i]; a.outcome == "" {
			a.end, a.outcome = time.Now(), o
		}
	}
}

// spans returns the attempts so far, sorted by start. An attempt in flight counts as timed out now.
func (m *meter) spans(epoch time.Time) spans {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]span, len(m.attempts))
	for i, a := range m.attempts {
		if a.outcome == "" {
			a.end, a.outcome = time.Now(), outcomeTimeout
		}
		list[i] = span{start: a.start.Sub(epoch), end: a.end.Sub(epoch), outcome: a.outcome}
	}
	return list
}

// connectError returns the error of the latest attempt that got no response, or nil.
func (m *meter) connectError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastErr
}

// meteredBody finishes an attempt at the end of its response body.
type meteredBody struct {
	io.ReadCloser
	complete outcome // the outcome if the whole body arrives
	finish   func(outcome)
}

func (b *meteredBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		b.finish(b.complete)
	}
	return n, err
}

func (b *meteredBody) Close() error {
	b.finish(outcomeBroken)
	return b.ReadCloser.Close()
}
