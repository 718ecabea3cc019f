package connlimit

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// APIListener counts the connections of the node's own port. TLS must wrap the result, and not inner.
func (l *Limiter) APIListener(inner net.Listener) net.Listener {
	if l == nil {
		return inner
	}
	return &listener{Listener: inner, limiter: l, limit: l.maxConns, closed: make(chan struct{})}
}

// PortListener is APIListener for a route's port.
func (l *Limiter) PortListener(inner net.Listener) net.Listener {
	if l == nil {
		return inner
	}
	return &listener{Listener: inner, limiter: l, limit: l.portConns, closed: make(chan struct{})}
}

type listener struct {
	net.Listener
	limiter   *Limiter
	limit     int64
	closed    chan struct{}
	closeOnce sync.Once
}

// Accept makes room only once it has a connection, so that an unused port closes no other's.
func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if err := l.limiter.acquire(l.limit, l.closed); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	counted := &conn{Conn: c, limiter: l.limiter}
	if l.limiter.conns.Load() > l.limiter.maxConns/2 { // otherwise it saves the system calls
		counted.queued.Store(int64(tcpStateOf(c).sinceSent))
	}
	return counted, nil
}

func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// conn counts until it is closed, also after a handler has hijacked it.
type conn struct {
	net.Conn
	limiter *Limiter
	queued  atomic.Int64 // how long it waited to be accepted, in ns; 0 from its first request on
	// ofProxy is set by KeepIdle. awaitsIdle is then set from the end of a response until the server sets its idle timeout.
	ofProxy, awaitsIdle atomic.Bool

	// limiter.mu guards the following fields.
	prev, next *conn // nil unless the connection is idle; container/list would allocate for each request
	idleSince  time.Time
	closed     bool
}

// connOf returns the conn behind a server's connection, or nil.
func connOf(c net.Conn) *conn {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	counted, _ := c.(*conn)
	return counted
}

func (c *conn) Close() error {
	defer c.limiter.release(c)
	return c.Conn.Close()
}

// SetReadDeadline extends the idle timeout of a proxy's connection. A server has only one value for all its connections.
func (c *conn) SetReadDeadline(t time.Time) error {
	if c.awaitsIdle.Load() && c.awaitsIdle.Swap(false) && !t.IsZero() {
		t = time.Now().Add(proxyIdleTimeout)
	}
	return c.Conn.SetReadDeadline(t)
}

// CloseWrite ends the sending direction, if the connection can do that.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// NetConn is for socket.Attach.
func (c *conn) NetConn() net.Conn { return c.Conn }

// expired reports whether an idle connection has used up its grace.
func (c *conn) expired() bool {
	idle := time.Since(c.idleSince)
	return idle >= readGrace && graceIsOver(idle, time.Duration(c.queued.Load()), tcpStateOf(c.Conn))
}

func (c *conn) unlink() {
	if c.next != nil {
		c.prev.next, c.next.prev = c.next, c.prev
		c.prev, c.next = nil, nil
	}
}
