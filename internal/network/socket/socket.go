// Package socket reports whether a client has received the bytes of a response. It has nothing to do with WebSockets: the top-level
// package websocket proxies those.
//
// A write returns as soon as the kernel has copied the bytes, and the kernel buffers megabytes for a client that reads
// nothing. A server that uses Attach as its ConnContext can get the Socket of a request. With it, a handler can limit that
// buffering and wait until the client's TCP stack has acknowledged every byte.
//
// An acknowledgement does not prove that the client application has read the bytes: they may still be in its receive buffer.
// Behind a reverse proxy, the acknowledgement comes from the proxy.
//
// These features need Linux and a TCP connection. Otherwise buffering is not limited and all writes count as received.
package socket

import (
	"context"
	"errors"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/unsent"
)

// Taken polls the socket with exponential backoff. The first interval suits a nearby client and the longest a stalled one.
const (
	minPollInterval = time.Millisecond
	maxPollInterval = 100 * time.Millisecond
)

// Socket is the TCP connection of a request. A nil *Socket is valid and represents a connection that cannot be inspected. It
// is safe for concurrent use.
type Socket struct {
	raw syscall.RawConn
	// shared is set for HTTP/2, where unacknowledged bytes may belong to other responses.
	shared bool
}

type contextKey struct{}

// Attach is an http.Server.ConnContext hook. It stores the connection in the context for Of.
func Attach(ctx context.Context, c net.Conn) context.Context {
	if raw := unsent.SocketOf(c); raw != nil {
		return context.WithValue(ctx, contextKey{}, raw)
	}
	return ctx
}

// Of returns the socket of a request, or nil if Attach did not store one.
func Of(r *http.Request) *Socket {
	raw, ok := r.Context().Value(contextKey{}).(syscall.RawConn)
	if !ok {
		return nil
	}
	return &Socket{raw: raw, shared: r.ProtoMajor != 1}
}

// BoundUnsent limits the unsent data that the kernel buffers to about the given size, for the life of the connection. Writes
// then return as the client reads, instead of when half of a multi-megabyte buffer becomes free.
func (s *Socket) BoundUnsent(bytes int) {
	if s != nil {
		unsent.Bound(s.raw, bytes)
	}
}

// Taken waits until the client's TCP stack has acknowledged everything written, and reports whether it did. ctx should be
// the request's context with a deadline added, so that it ends when the client disconnects. A client that closes the
// connection after receiving everything counts as success. If the socket cannot be inspected, Taken returns true unless ctx
// has ended.
func (s *Socket) Taken(ctx context.Context) bool {
	if s == nil || s.shared {
		return ctx.Err() == nil
	}
	for pause := minPollInterval; ; pause = backoff.Next(pause, minPollInterval, maxPollInterval) {
		over := ctx.Err() != nil // read before polling, so that an acknowledgement that preceded the end of ctx counts
		left, err := unackedBytes(s.raw)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, syscall.ECONNRESET):
			return false
		case err != nil:
			return !over
		case left == 0 || over:
			return left == 0
		}
		ctxtime.Sleep(ctx, pause)
	}
}
