package connlimit

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// reason is the code of a rejected request.
const reason = "descriptors"

type connKey struct{}

// Watch has a server report which connections are idle. It wraps ConnState, ConnContext and Handler, which must be set.
func (l *Limiter) Watch(s *http.Server) {
	if l == nil {
		return
	}
	connState, connContext, handler := s.ConnState, s.ConnContext, s.Handler
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if counted := connOf(c); counted != nil {
			l.setIdle(counted, state == http.StateNew || state == http.StateIdle) // both last until the headers are complete
			counted.awaitsIdle.Store(state == http.StateIdle && counted.ofProxy.Load())
		}
		connState(c, state)
	}
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(connContext(ctx, c), connKey{}, connOf(c))
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { l.serve(w, r, handler) })
}

func (l *Limiter) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	c, _ := r.Context().Value(connKey{}).(*conn)
	if c == nil {
		next.ServeHTTP(w, r)
		return
	}
	c.queued.Store(0)
	if l.conns.Load() > l.keepAliveConns {
		w.Header().Set("Connection", "close") // HTTP/2 sends GOAWAY instead
	}
	next.ServeHTTP(w, r)
	if r.ProtoMajor == 1 && r.ContentLength != 0 {
		l.setIdle(c, true) // the server now reads what is left of the body, without a deadline
	}
}

// proxyIdleTimeout is above the 600 s for which Google's load balancer reuses a connection.
const proxyIdleTimeout = 620 * time.Second

// KeepIdle keeps the HTTP/1 connection of a proxy's request open for longer, while there are enough descriptors. A request that meets its
// close would fail.
func KeepIdle(r *http.Request) {
	if c, _ := r.Context().Value(connKey{}).(*conn); c != nil && r.ProtoMajor == 1 {
		c.ofProxy.Store(true)
	}
}

// LimitRoutes wraps the handlers of those routes whose requests can last long.
func (l *Limiter) LimitRoutes(routes []mux.Route) {
	for i, rt := range routes {
		if l != nil && lastsLong(rt) {
			routes[i].Handler = l.limit(rt)
		}
	}
}

func lastsLong(rt mux.Route) bool {
	return rt.Waits || rt.Browser == mux.Relay || rt.Browser == mux.WebSocket
}

func (l *Limiter) limit(rt mux.Route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.requests.Add(1) > l.maxRequests {
			l.requests.Add(-1)
			l.reject(w, r, rt)
			return
		}
		defer l.requests.Add(-1)
		rt.Handler.ServeHTTP(w, r)
	})
}

func (l *Limiter) reject(w http.ResponseWriter, r *http.Request, rt mux.Route) {
	l.logFull()
	message := fmt.Sprintf("the node has %d open requests, which is all that its limit on open files allows (ulimit -n)", l.maxRequests)
	mux.DiscardBody(w, r)
	w.Header().Set("Retry-After", "5")
	if rt.SDKErrors {
		sdkerror.Write(w, r, http.StatusTooManyRequests, sdkerror.Detail{Code: reason, Message: message})
		return
	}
	httpjson.Error(w, http.StatusTooManyRequests, message)
}
