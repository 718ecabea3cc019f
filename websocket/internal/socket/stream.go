package socket

import (
	"bytes"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/unsent"
)

const (
	// maxHeldBytes bounds the frames that wait for the next write.
	maxHeldBytes = 32 << 10
	// maxUnsentBytes bounds the unsent data in the kernel.
	maxUnsentBytes = 32 << 10
	// controlWait is how long a control frame waits for a write. The library ends the connection after 5 s.
	controlWait = 4 * time.Second
)

// controlBit is set in the first byte of a control frame.
const controlBit = 0x08

// stream is the transport under a connection. The library serializes its reads.
type stream struct {
	net.Conn
	// raw is Conn without TLS. Closing it never waits for the peer.
	raw net.Conn
	// early was read together with the handshake's response.
	early []byte
	// frames, if not nil, scans what is read.
	frames *frameScanner
	// While corked is set, frames are held and go out with a later write, which saves a system call for each.
	corked atomic.Bool
	held   *bytes.Buffer
	// closeSent is set by writeLast. Nothing may follow a close frame, so later writes are dropped.
	closeSent atomic.Bool

	// writing is a one-slot semaphore that serializes writes and guards held.
	writing chan struct{}
	// onProgress, if not nil, is called when the kernel has taken a chunk.
	onProgress func()
	// traffic counts the bytes that have passed in both directions.
	traffic atomic.Int64
}

func newStream(conn, raw net.Conn, early []byte) *stream {
	if socket := unsent.SocketOf(raw); socket != nil {
		unsent.Bound(socket, maxUnsentBytes)
	}
	return &stream{Conn: conn, raw: raw, early: early, writing: make(chan struct{}, 1)}
}

func (s *stream) Read(p []byte) (n int, err error) {
	if len(s.early) == 0 {
		n, err = s.Conn.Read(p)
		s.traffic.Add(int64(n))
	} else {
		n = copy(p, s.early)
		s.early = s.early[n:]
	}
	if s.frames != nil {
		s.frames.scan(p[:n])
	}
	return n, err
}

func (s *stream) Write(p []byte) (int, error) {
	select {
	case s.writing <- struct{}{}:
	default: // only a control frame overlaps another write, so p starts a frame
		if !s.awaitWriting(p) {
			return len(p), nil
		}
	}
	defer func() { <-s.writing }()
	if s.closeSent.Load() {
		return len(p), nil
	}
	// A control frame starts a write, and must not wait. If the byte is payload instead, an early flush does no harm.
	corked := s.corked.Load() && len(p) > 0 && p[0]&controlBit == 0
	if s.held == nil {
		if !corked {
			return s.send(p)
		}
		s.held = buffers.Get().(*bytes.Buffer)
	}
	s.held.Write(p)
	if corked && s.held.Len() < maxHeldBytes {
		return len(p), nil
	}
	if err := s.flush(); err != nil {
		return 0, err
	}
	return len(p), nil
}

// awaitWriting takes s.writing. It gives up on a control frame after controlWait, which is then dropped: a ping counts
// as missed, and a peer that takes no data would not get a close frame.
func (s *stream) awaitWriting(p []byte) bool {
	var expired <-chan time.Time
	if len(p) > 0 && p[0]&controlBit != 0 {
		expired = time.After(controlWait)
	}
	select {
	case s.writing <- struct{}{}:
		return true
	case <-expired:
		return false
	}
}

// flush sends the held frames. The caller holds s.writing.
func (s *stream) flush() error {
	held := s.held
	if held == nil {
		return nil
	}
	s.held = nil
	defer recycle(held)
	_, err := s.send(held.Bytes())
	return err
}

// send writes p in chunks, and reports the progress.
func (s *stream) send(p []byte) (sent int, err error) {
	for chunk := range slices.Chunk(p, progressBytes) {
		n, err := s.Conn.Write(chunk)
		if sent += n; err != nil {
			return sent, err
		}
		s.traffic.Add(int64(n))
		if s.onProgress != nil {
			s.onProgress()
		}
	}
	return sent, nil
}

// writeLast writes a close frame past the library.
func (s *stream) writeLast(frame []byte) error {
	s.closeSent.Store(true)
	_, err := s.Conn.Write(frame)
	return err
}

func (s *stream) Close() error { return s.raw.Close() }
