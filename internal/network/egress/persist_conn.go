package egress

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"time"
)

// persistConn is a reusable connection for HTTP/1.1. One exchange at a time owns it. While it is idle, connPool owns it.
type persistConn struct {
	*conn
	secure        *tls.Conn     // the TLS layer over conn; nil for plain HTTP
	stream        io.ReadWriter // carries the HTTP messages: secure if there is one, otherwise conn
	to            endpoint
	reused        bool  // its latest exchange was not its first
	responseBegun bool  // part of the current response has arrived; TLS alerts and session tickets do not count
	authenticated bool  // it belongs to one client; see PrivateConn
	headerBudget  int64 // bytes that may still be read for the response header
	starvation    starvationWatch

	closeFunc func()       // closes the connection
	socket    *socket      // nil if the connection has no file descriptor
	watcher   *idleWatcher // watches the idle connection if socket is nil
	probeBuf  [1]byte
}

func newPersistConn(c *conn, secure *tls.Conn, to endpoint) *persistConn {
	pc := &persistConn{conn: c, secure: secure, stream: c, to: to, socket: newSocket(c.Conn), closeFunc: func() { _ = c.Close() }}
	if secure != nil {
		pc.stream = secure
	}
	return pc
}

// Read reads from the connection and fails once headerBudget is used up.
func (pc *persistConn) Read(p []byte) (int, error) {
	if pc.headerBudget <= 0 {
		return 0, errHeaderTooLarge
	}
	if int64(len(p)) > pc.headerBudget {
		p = p[:pc.headerBudget]
	}
	n, err := pc.stream.Read(p)
	pc.headerBudget -= int64(n)
	if n > 0 || errors.Is(err, io.ErrUnexpectedEOF) { // TLS returns no data from a record that was cut
		pc.responseBegun = true
	}
	return n, err
}

// Write writes to the connection, through TLS if the connection has it.
func (pc *persistConn) Write(p []byte) (int, error) { return pc.stream.Write(p) }

// errStale means that the peer closed an idle connection or sent unsolicited data on it. The connection must not be used,
// because that data could be mistaken for the next response.
var errStale = errors.New("the idle connection was closed or received unsolicited data")

// writeReused writes a request on a connection that was idle. If the connection is stale, it writes nothing and returns
// errStale. It calls written as soon as the request buffer can be reused, which may be long before the response arrives.
func (pc *persistConn) writeReused(request []byte, written func()) error {
	switch {
	case pc.secure != nil && !pc.healthy():
		written()
		return errStale
	case pc.secure == nil && pc.socket != nil:
		size := len(request)
		pc.sent.Add(int64(size)) // count before writing, as conn.Write does
		n, err := pc.socket.writeAndWait(request, written)
		pc.sent.Add(int64(n - size))
		if err != nil || n == size {
			return err
		}
		request = request[n:]
	}
	_, err := pc.Write(request)
	written()
	return err
}

// markIdle prepares the connection for the pool. A connection without a socket gets a watcher, which removes it from the
// pool if it becomes stale.
func (pc *persistConn) markIdle(pool *connPool) {
	if pc.socket == nil {
		_ = pc.SetReadDeadline(time.Time{})
		pc.watcher = &idleWatcher{done: make(chan struct{})}
		go pc.watcher.run(pc.stream, func() { pool.remove(pc) })
	}
}

// activate prepares an idle connection for an exchange with the given deadline. It returns false if the connection is known
// to be stale, or is retired. A connection with a socket is checked later, when the request is written.
func (pc *persistConn) activate(deadline time.Time) bool {
	if pc.socket == nil && !pc.watcher.stop(pc.conn) {
		return false
	}
	return !pc.retired.Load() && pc.SetDeadline(deadline) == nil
}

// healthy reports whether the connection shows no sign of being stale.
func (pc *persistConn) healthy() bool {
	switch {
	case pc.socket == nil:
		return true
	case pc.secure != nil:
		return pc.healthyTLS()
	default:
		return pc.socket.healthy()
	}
}

// stale reports whether an idle connection is unusable. It first clears the read deadline, which may have passed. It returns
// false for a connection without a socket, which its watcher closes instead.
func (pc *persistConn) stale() bool {
	return pc.socket != nil && (pc.SetReadDeadline(time.Time{}) != nil || !pc.healthy())
}

// idleWatcher detects a close or unsolicited data on an idle connection that has no socket, such as an in-memory pipe. It
// does so with a blocking read.
type idleWatcher struct {
	done    chan struct{}
	healthy bool // nothing arrived before stop; valid once done is closed
}

func (w *idleWatcher) run(c io.Reader, onStale func()) {
	n, err := c.Read(make([]byte, 1))
	w.healthy = n == 0 && errors.Is(err, os.ErrDeadlineExceeded)
	close(w.done)
	if !w.healthy {
		onStale()
	}
}

// stop stops the watcher and reports whether the connection is still usable.
func (w *idleWatcher) stop(c *conn) bool {
	_ = c.SetReadDeadline(time.Unix(1, 0)) // interrupts the blocked read
	<-w.done
	return w.healthy
}
