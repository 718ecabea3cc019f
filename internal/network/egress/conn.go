package egress

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// conn is a net.Conn that counts the bytes it sends and receives. An attempt uses the counts to decide whether the target
// may have read its request and whether the peer is still alive.
type conn struct {
	net.Conn
	dialer  *dialer
	address string // as dialed
	created time.Time
	name    *name // nil unless the dialer follows the name of its peer
	// nonBlocking is set while the owner of a persistConn probes it. Read then reports a timeout instead of waiting.
	nonBlocking *socket
	batcher     writeBatcher // in use from the first HTTP/2 stream on

	// Client.Stalled owns these fields.
	acked  int64 // the value of sent when the peer had last acknowledged everything
	stalls int   // the calls in a row that have found unacknowledged data and no progress

	sent          atomic.Int64 // bytes written, or being written
	received      atomic.Int64 // bytes read
	lastRead      atomic.Int64 // time of the last read that returned data, in ns since created
	readFailed    atomic.Bool  // a read failed with an error other than EOF or a timeout
	usesSharedCtx atomic.Bool  // close the connection when Config.Context ends
	streams       atomic.Int64 // HTTP/2 streams started so far
	openStreams   atomic.Int64 // HTTP/2 streams that are open
	retired       atomic.Bool  // its address has left DNS
	external      atomic.Bool  // a caller of Client.Dial sends its requests, and has called OnRetire
	onRetire      atomic.Pointer[func()]
}

// Read counts the bytes received and records read errors.
func (c *conn) Read(p []byte) (int, error) {
	if c.nonBlocking != nil {
		return c.nonBlocking.readNow(p)
	}
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.received.Add(int64(n))
		c.lastRead.Store(int64(time.Since(c.created)))
	}
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.readFailed.Store(true)
	}
	return n, err
}

// Write counts the bytes sent. It adds them before writing and subtracts any that were not written, because the response may
// arrive before Write returns.
func (c *conn) Write(p []byte) (int, error) {
	if c.speaksHTTP2() {
		return c.writeBatched(p)
	}
	c.sent.Add(int64(len(p)))
	n, err := c.Conn.Write(p)
	if n < len(p) {
		c.sent.Add(int64(n - len(p)))
	}
	return n, err
}

// speaksHTTP2 reports whether the connection has carried an HTTP/2 stream.
func (c *conn) speaksHTTP2() bool { return c.streams.Load() > 0 }

// SetWriteDeadline also makes the writes to an HTTP/2 connection block. Only the TLS layer sets such a deadline there, for the alert
// that it sends just before Close.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if c.speaksHTTP2() {
		c.batcher.block()
	}
	return c.Conn.SetWriteDeadline(t)
}

// Close closes the connection and removes it from the dialer's set.
func (c *conn) Close() error {
	c.dialer.untrack(c)
	return c.Conn.Close()
}

// CloseWrite ends the sending direction, if the connection can do that.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *conn) lastReadAt() time.Time { return c.created.Add(time.Duration(c.lastRead.Load())) }

// sinceLastRead returns how long the connection has received nothing.
func (c *conn) sinceLastRead() time.Duration {
	return time.Since(c.created) - time.Duration(c.lastRead.Load())
}
