package nodetest

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is the buffer size of one direction of a connection. A writer that fills it blocks until the peer reads.
const window = 64 << 10

// conn is one end of a connection. The network's lock guards all fields except the first four.
type conn struct {
	net           *Network
	process       *Process
	local, remote netip.AddrPort
	isServer      bool // this is the server side

	peer *conn
	cond sync.Cond // wakes goroutines blocked on this end

	in         []byte // bytes that the peer has sent and this end has not read
	arrived    int    // how many bytes of in have arrived; the rest are in transit
	fin        bool   // the peer has closed its write side
	finArrived bool   // the FIN has arrived at this end
	rst        bool   // the peer has reset the connection
	rstArrived bool   // the RST has arrived at this end

	delayed []segment // the part of what is in transit that only latency still holds up, oldest first

	closed, closedWrite         bool
	readDeadline, writeDeadline deadline
}

// pair creates both ends of a connection. The caller holds the network's lock.
func (n *Network) pair(from *Process, to *listener) (near, far *conn) {
	n.dialled++
	local := netip.AddrPortFrom(from.machine.addr, uint16(1024+n.dialled%60000))
	remote := netip.AddrPortFrom(to.process.machine.addr, to.port)
	near = &conn{net: n, process: from, local: local, remote: remote}
	far = &conn{net: n, process: to.process, local: remote, remote: local, isServer: true}
	near.peer, far.peer = far, near
	for _, c := range []*conn{near, far} {
		c.cond.L = &n.mu
		c.readDeadline.conn, c.writeDeadline.conn = c, c
		n.conns[c] = struct{}{}
	}
	return near, far
}

// deliver makes the data and signals in transit arrive at this end, unless the link is cut or the process is frozen.
func (c *conn) deliver() {
	path := c.net.paths[c.direction()]
	if c.process.frozen || path.Cut || c.net.cut[linkOf(c.process.machine, c.peer.process.machine)] {
		return
	}
	if path.Latency > 0 || len(c.delayed) > 0 {
		c.deliverAfter(path.Latency)
		return
	}
	c.arrived, c.finArrived, c.rstArrived = len(c.in), c.fin, c.rst
	if c.rstArrived {
		c.in, c.arrived = nil, 0
		c.forgetReset()
	}
	c.cond.Broadcast()
}

// forgetReset is forget for an end that was reset. A suspended process keeps it, so that Thaw wakes its reader.
func (c *conn) forgetReset() {
	if !c.process.suspended {
		c.forget()
	}
}

// forget removes this end from the network's set of open connections.
func (c *conn) forget() { delete(c.net.conns, c) }

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case c.process.suspended:
		case c.rstArrived && c.arrived == 0:
			return 0, c.opError("read", syscall.ECONNRESET)
		case c.readDeadline.expired():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case c.arrived > 0:
			n := copy(p, c.in[:c.arrived])
			c.in, c.arrived = c.in[n:], c.arrived-n
			c.peer.cond.Broadcast()
			return n, nil
		case c.finArrived:
			return 0, io.EOF
		}
		c.cond.Wait()
	}
}

// Write implements net.Conn. It returns once all of p is buffered.
func (c *conn) Write(p []byte) (int, error) {
	c.net.callTap(c.process, Traffic{To: c.peer.process.machine.name, Port: c.port(), Data: p, Answer: c.isServer})
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for sent := 0; ; {
		switch {
		case c.closed || c.closedWrite:
			return sent, c.opError("write", net.ErrClosed)
		case c.process.suspended:
			c.cond.Wait()
			continue
		case c.rstArrived:
			return sent, c.opError("write", syscall.ECONNRESET)
		case c.writeDeadline.expired():
			return sent, c.opError("write", os.ErrDeadlineExceeded)
		}
		room := min(window-len(c.peer.in), len(p)-sent)
		c.send(p[sent : sent+room])
		if sent += room; sent == len(p) {
			return sent, nil
		}
		c.cond.Wait()
	}
}

// send transmits p to the peer. If the peer is closed, or its process has ended while its machine is still up, this end gets a
// reset.
func (c *conn) send(p []byte) {
	to := c.peer
	switch nobody := to.closed || to.process.gone; {
	case len(p) == 0, c.process.frozen: // lost
	case !nobody:
		to.in = append(to.in, p...)
		to.deliver()
	case to.process.machine.process.frozen: // lost
	default:
		c.rst = true
		c.deliver()
	}
}

// Close implements net.Conn. As in TCP, it resets the connection if there is unread data.
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close(c.arrived > 0)
	return nil
}

// Unacknowledged reports whether written data has not arrived, as the kernel does for a socket.
func (c *conn) Unacknowledged() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return len(c.peer.in) > c.peer.arrived
}

// CloseWrite closes the write side of the connection.
func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.closedWrite = true
	c.finish(false)
	return nil
}

// drain waits until the peer has read everything.
func (c *conn) drain() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for len(c.peer.in) > 0 && !c.closed && !c.rstArrived {
		c.cond.Wait()
	}
}

// Reset aborts the connection, like a TCP RST.
func (c *conn) Reset() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.reset()
}

// reset is Reset with the network's lock held.
func (c *conn) reset() { c.close(true) }

func (c *conn) close(reset bool) {
	if c.closed {
		return
	}
	c.drop()
	c.finish(reset)
}

// drop closes this end without notifying the peer.
func (c *conn) drop() {
	c.closed = true
	c.in, c.arrived = nil, 0
	c.readDeadline.set(time.Time{})
	c.writeDeadline.set(time.Time{})
	c.forget()
	c.cond.Broadcast()
}

// finish sends the peer a FIN, and also an RST if reset is set.
func (c *conn) finish(reset bool) {
	if c.process.frozen {
		return
	}
	c.peer.fin, c.peer.rst = true, c.peer.rst || reset
	if !c.process.suspended {
		c.peer.deliver()
	}
}

// abandon closes this end when its process ends.
func (c *conn) abandon(by Death) {
	reset := by == ProcessDeath || c.arrived > 0
	c.drop()
	if by.silent() {
		c.peer.in = c.peer.in[:c.peer.arrived]
		return
	}
	c.peer.fin, c.peer.rst = true, c.peer.rst || reset
	c.peer.deliver()
}

// port returns the server side's port.
func (c *conn) port() uint16 {
	if c.isServer {
		return c.local.Port()
	}
	return c.remote.Port()
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.readDeadline.set(t)
	c.writeDeadline.set(t)
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.readDeadline.set(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.writeDeadline.set(t)
	return nil
}

// deadline is the read or write deadline of a conn. The network's lock guards it.
type deadline struct {
	conn  *conn
	at    time.Time
	timer *time.Timer
}

func (d *deadline) set(t time.Time) {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	d.at = t
	if wait := time.Until(t); !t.IsZero() && wait > 0 && !d.conn.closed {
		d.timer = time.AfterFunc(wait, d.wake)
	}
	d.conn.cond.Broadcast()
}

func (d *deadline) wake() {
	d.conn.net.mu.Lock()
	defer d.conn.net.mu.Unlock()
	d.conn.cond.Broadcast()
}

func (d *deadline) expired() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }
