package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/buffers"
)

// drainLimit is how long a client may take for the bytes that are left when the response has ended.
const drainLimit = 5 * time.Minute

// ErrSlowClient ends the response of a reader that has fallen too far behind.
var ErrSlowClient = errors.New("relay: the client is too slow")

// Reader reads a Spool. One goroutine at a time may call Next.
type Reader struct {
	spool    *Spool
	buf      []byte // only Next may free it, because a write to the client can outlast Close
	openedAt time.Time

	// Spool.mu guards the following fields.
	offset   int64
	evicted  bool
	pauses   PausePolicy   // may be nil
	readAt   time.Time     // when the writer last saw offset change
	seen     int64         // the offset at readAt
	readable chan struct{} // has a token if Next should look again; Next makes it before its first wait
}

// Open returns a new reader, or nil if the spool no longer has the start of the body. The caller must close the reader.
func (s *Spool) Open() *Reader { return s.OpenAt(0) }

// OpenAt is Open for a reader that starts at an offset.
func (s *Spool) OpenAt(offset int64) *Reader {
	s.mu.Lock()
	defer s.mu.Unlock()
	if offset < s.first || offset < s.base && !s.keep || offset > s.total() {
		return nil
	}
	r := &Reader{spool: s, offset: offset, openedAt: time.Now()}
	s.readers = append(s.readers, r)
	return r
}

// Next waits for more of the body and returns at most Window bytes, which are valid until the next call. It returns io.EOF after a
// complete body. It holds back the end of a body of known length until End, because the client would take that for success.
func (r *Reader) Next(ctx context.Context) ([]byte, error) {
	for {
		if p, err := r.tryNext(); len(p) > 0 || err != nil {
			return p, err
		}
		if !chans.Await(ctx, r.readable) {
			return nil, ctx.Err()
		}
	}
}

func (r *Reader) tryNext() ([]byte, error) {
	s := r.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(s.total()-s.held-r.offset, Window)
	overdue := s.err != nil && min(time.Since(s.endedAt), time.Since(r.openedAt)) > drainLimit
	switch {
	case r.evicted, overdue && r.pauses == nil:
		return nil, ErrSlowClient
	case n <= 0:
		r.buf = buffers.Free(r.buf) // a stream that waits keeps only a small buffer
		if r.readable == nil {
			r.readable = make(chan struct{}, 1)
		}
		return nil, s.err
	case r.offset < s.base:
		b, within := s.blocks[(r.offset-s.first)/blockSize], r.offset%blockSize
		n = min(n, s.base-r.offset, blockSize-within, Window/2)
		r.buf = slices.Grow(r.buf[:0], int(n))[:n]
		if _, err := b.file.ReadAt(r.buf, b.offset+within); err != nil {
			return nil, fmt.Errorf("relay: read the spool: %w", err)
		}
	case !s.keep && len(s.readers) == 1 && n == int64(len(s.mem)): // saves a copy
		r.buf, s.mem, s.base = s.mem, r.buf[:0], s.base+n
	default:
		r.buf = buffers.Append(r.buf[:0], s.mem[r.offset-s.base:][:n])
	}
	r.offset += n
	s.trim()
	return r.buf, nil
}

// Close releases the reader. It may be called more than once.
func (r *Reader) Close() {
	s := r.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	r.evicted = true
	s.readers = slices.DeleteFunc(s.readers, func(other *Reader) bool { return other == r })
	s.trim()
}
