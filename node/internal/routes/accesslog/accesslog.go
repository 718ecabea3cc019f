// Package accesslog logs one line for each request to a route, when its response has ended.
package accesslog

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

const (
	// statusClientClosed is the status of a request whose client has left before any response.
	statusClientClosed = 499
	// maxField limits the values that a client chooses.
	maxField = 1024
)

// Log is a node's access log.
type Log struct {
	// Handler gets every line, whatever its minimum level.
	Handler slog.Handler
	Routes  func() routing.Table
}

// Wrap logs the requests to routes that next serves. Those to a route's port must have their prefix already.
func (l Log) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest, found := strings.CutPrefix(r.URL.EscapedPath(), routing.Prefix)
		if !found {
			rest, found = strings.CutPrefix(rest, hop.Prefix)
		}
		if !found {
			next.ServeHTTP(w, r)
			return
		}
		x := &exchange{ResponseWriter: w, start: time.Now(), request: l.describe(r, rest)}
		r = r.WithContext(context.WithValue(r.Context(), entryKey{}, &x.entry))
		if r.ContentLength != 0 {
			r.Body = countedBody{r.Body, &x.received}
		}
		// The handler panics to abort a response. A log that cannot be written must not fail the request.
		defer func() { _ = l.Handler.Handle(r.Context(), x.record(time.Now())) }()
		next.ServeHTTP(x, r)
	})
}

// describe returns what is known of a request when it arrives. rest is its path from the route's name on.
func (l Log) describe(r *http.Request, rest string) []slog.Attr {
	rest, _, _ = strings.Cut(rest, ";") // a session ID may follow
	name, path, _ := strings.Cut(clip(rest), "/")
	var proxies forwarded.Proxies
	if route := l.Routes()[name]; route != nil {
		proxies = route.Proxies
	}
	return []slog.Attr{
		slog.String("route", name), slog.String("method", clip(r.Method)), slog.String("path", "/"+path),
		slog.String("client", proxies.ClientIP(r)), slog.String("host", clip(r.Host)),
		slog.String("user_agent", clip(r.UserAgent())), slog.String("referrer", clip(withoutSecrets(r.Referer()))),
	}
}

// withoutSecrets removes the parts of a URL that are likely to hold one: the user information and the query.
func withoutSecrets(url string) string {
	if end := strings.IndexAny(url, "?#;"); end >= 0 {
		url = url[:end]
	}
	scheme, rest, _ := strings.Cut(url, "://")
	host, _, _ := strings.Cut(rest, "/")
	if at := strings.LastIndexByte(host, '@'); at >= 0 {
		return scheme + "://" + rest[at+1:]
	}
	return url
}

func clip(text string) string { return text[:min(len(text), maxField)] }

// exchange measures a request and its response.
type exchange struct {
	http.ResponseWriter
	start    time.Time
	request  []slog.Attr
	entry    Entry
	status   int
	sent     int
	received atomic.Int64 // another goroutine reads an upload
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

func (x *exchange) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		x.status = status
	}
	x.ResponseWriter.WriteHeader(status)
}

func (x *exchange) Write(p []byte) (int, error) {
	n, err := x.ResponseWriter.Write(p)
	x.status = cmp.Or(x.status, http.StatusOK)
	x.sent += n
	return n, err
}

func (x *exchange) record(now time.Time) slog.Record {
	line := slog.NewRecord(now, slog.LevelInfo, "request", 0)
	line.AddAttrs(x.request...)
	line.AddAttrs(slog.Int("status", cmp.Or(x.status, statusClientClosed)), slog.Int64("request_bytes", x.received.Load()),
		slog.Int("response_bytes", x.sent), slog.Int64("duration_ms", now.Sub(x.start).Milliseconds()))
	x.entry.addTo(&line, x.Header())
	return line
}

type countedBody struct {
	io.ReadCloser
	count *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.count.Add(int64(n))
	return n, err
}
