//go:build unix

package egress

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// socket gives raw access to the file descriptor of a persistConn. It checks for staleness, writes a request and waits for
// the response in one step, which saves the failed read that a net.Conn makes before it waits. The owner of the persistConn
// owns it.
type socket struct {
	raw  syscall.RawConn
	step func(fd uintptr) (done bool) // the poll method, bound once to avoid an allocation per request

	request   []byte // written if the connection is not stale; may be empty
	onWritten func() // called when the whole request is written
	probed    bool   // the staleness check has run
	usable    bool   // the check found the connection open, with nothing to read
	written   int    // bytes of request written
	writeErr  error
	probeBuf  [1]byte
}

// newSocket returns nil if c has no socket.
func newSocket(c net.Conn) *socket {
	has, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := has.SyscallConn()
	if err != nil {
		return nil
	}
	s := &socket{raw: raw}
	s.step = s.poll
	return s
}

// poll is the callback of RawConn.Read. The first call checks for staleness and writes the request. The second call means
// that the socket has become readable.
func (s *socket) poll(fd uintptr) (done bool) {
	if s.probed {
		return true
	}
	_, err := syscall.Read(int(fd), s.probeBuf[:])
	s.probed, s.usable = true, wouldBlock(err)
	if !s.usable || len(s.request) == 0 {
		return true
	}
	n, err := syscall.Write(int(fd), s.request)
	if err != nil && !wouldBlock(err) {
		s.writeErr = os.NewSyscallError("write", err)
	}
	if s.written = max(n, 0); s.written < len(s.request) {
		return true
	}
	sent := s.onWritten
	s.request, s.onWritten = nil, nil // do not hold the buffer while waiting for the response
	sent()
	return false
}

// wouldBlock reports whether err only means that the system call would have blocked or was interrupted.
func wouldBlock(err error) bool {
	return errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR)
}

// healthy reports whether the socket is open and has no unread data. If there is data, healthy consumes a byte of it.
func (s *socket) healthy() bool {
	_, err := s.writeAndWait(nil, nil)
	return err == nil
}

// readNow reads what has arrived. It returns os.ErrDeadlineExceeded if nothing has.
func (s *socket) readNow(p []byte) (n int, err error) {
	if rawErr := s.raw.Control(func(fd uintptr) { n, err = syscall.Read(int(fd), p) }); rawErr != nil {
		return 0, rawErr
	}
	switch {
	case wouldBlock(err):
		return 0, os.ErrDeadlineExceeded
	case err != nil:
		return 0, os.NewSyscallError("read", err)
	case n == 0:
		return 0, io.EOF
	default:
		return n, nil
	}
}

// writeAndWait writes a request and returns the number of bytes written. After a complete write it calls done and waits
// until the socket is readable or the deadline passes; the next read reports which. After a partial write it returns at
// once. If the peer has already sent data or closed the connection, it writes nothing and returns errStale.
func (s *socket) writeAndWait(request []byte, done func()) (written int, err error) {
	s.request, s.onWritten, s.probed, s.usable, s.written, s.writeErr = request, done, false, false, 0, nil
	err = s.raw.Read(s.step)
	s.request = nil
	switch {
	case !s.probed:
		return 0, err
	case !s.usable:
		return 0, errStale
	default:
		return s.written, s.writeErr
	}
}
