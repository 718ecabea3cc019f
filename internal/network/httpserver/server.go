// Package httpserver builds the HTTP server of a node.
package httpserver

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/socket"
)

// Connection limits of the server.
const (
	// headerTimeout limits the total time to read a request's headers. Receiving bytes does not extend it.
	headerTimeout = 10 * time.Second
	idleTimeout   = 120 * time.Second
	maxHeader     = 64 << 10 // bytes
)

// NewServer returns an http.Server with the API's connection limits. It speaks HTTP/1.1, and HTTP/2 with and without TLS. It
// sets no timeout for a whole request, because streams last for hours. The handlers set deadlines for reading a body and for
// each write instead.
func NewServer(h http.Handler, log *slog.Logger) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	unused := new(unusedConns)
	srv := &http.Server{
		Handler:             h,
		ConnState:           unused.track,
		ConnContext:         socket.Attach,
		ReadHeaderTimeout:   headerTimeout,
		IdleTimeout:         idleTimeout,
		MaxHeaderBytes:      maxHeader,
		MaxHeaderValueCount: maxHeader, // only the size counts, because HTTP/2 sends each of a site's cookies as a value
		Protocols:           protocols,
		ErrorLog:            slog.NewLogLogger(quietHandshakes{log.Handler()}, slog.LevelWarn),
	}
	srv.RegisterOnShutdown(unused.close)
	return srv
}

// quietHandshakes logs a failed TLS handshake at the debug level, because every TCP health check and port scan causes one.
type quietHandshakes struct{ slog.Handler }

func (q quietHandshakes) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "http: TLS handshake error") {
		if r.Level = slog.LevelDebug; !q.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return q.Handler.Handle(ctx, r)
}

// unusedConns tracks the connections that have not sent a request yet, in order to close them at shutdown. Otherwise
// http.Server.Shutdown would wait five seconds for them. A client whose request comes that late would find the port closed
// anyway.
type unusedConns struct {
	conns  sync.Map // keys are net.Conn; deleting an absent key, as each request does, takes no lock
	closed atomic.Bool
}

// track is the http.Server.ConnState hook.
func (u *unusedConns) track(c net.Conn, s http.ConnState) {
	if s != http.StateNew {
		u.conns.Delete(c)
		return
	}
	u.conns.Store(c, nil)
	if u.closed.Load() {
		_ = c.Close()
	}
}

func (u *unusedConns) close() {
	u.closed.Store(true)
	u.conns.Range(func(c, _ any) bool {
		_ = c.(net.Conn).Close()
		return true
	})
}
