// Package httppipe serves one HTTP request, which may be an upgrade, to a client in the same process.
package httppipe

import (
	"context"
	"net"
	"net/http"
	"time"
)

// lingerTime is how long the handler may take to pass on the client's last bytes.
const lingerTime = 100 * time.Millisecond

// Dial returns a connection whose first request h serves. Its Close waits briefly for h, and then ends the request's context, also
// after an upgrade.
func Dial(h http.Handler) net.Conn {
	client, server := net.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	s := &http.Server{ //nolint:gosec // the client is this process
		BaseContext: func(net.Listener) context.Context { return ctx },
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer cancel()
			h.ServeHTTP(w, r)
		}),
	}
	_ = s.Serve(&listener{server, server.LocalAddr()}) // fails at the second Accept, and leaves the connection running
	return &conn{client, ctx.Done(), cancel}
}

type conn struct {
	net.Conn
	served <-chan struct{}
	cancel context.CancelFunc
}

func (c *conn) Close() error {
	defer c.cancel()
	err := c.Conn.Close()
	select {
	case <-c.served:
	case <-time.After(lingerTime):
	}
	return err
}

// listener accepts one connection.
type listener struct {
	conn net.Conn
	addr net.Addr
}

func (l *listener) Accept() (net.Conn, error) {
	accepted := l.conn
	if l.conn = nil; accepted == nil {
		return nil, net.ErrClosed
	}
	return accepted, nil
}

func (l *listener) Close() error   { return nil }
func (l *listener) Addr() net.Addr { return l.addr }
