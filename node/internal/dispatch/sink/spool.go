package sink

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/buffers"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

const (
	// Window is how many bytes a Spool holds in memory for readers that keep up.
	Window = 64 << 10
	// stallAfter is how long a reader may leave the window full before the spool reads ahead of it.
	stallAfter = 250 * time.Millisecond
	// slowAfter is how long readers may hold up the response in total before the spool reads ahead of them.
	slowAfter = time.Second
)

// ErrNoClient reports that nobody will read the rest of a body.
var ErrNoClient = errors.New("relay: the client has left")

// Budget limits the memory that all spools use for reading ahead.
type Budget interface {
	TryAcquire(bytes int64) bool
	Release(bytes int64)
}

// Spool carries a response body from the goroutine that reads it to those that write it to clients, each at its own offset.
//
// It forgets the bytes that all readers have passed. Readers that keep up set the pace, so memory does not grow with the response.
// When they stall or are slow, the spool reads ahead, so that they neither hold the target's slot nor use up the job's timeout.
// A response that may get another reader later is kept instead; see Keep.
type Spool struct {
	readAhead int64
	budget    Budget
	disk      *Disk              // nil without Keep
	waited    time.Duration      // how long the writer, who owns this field, has waited for readers
	waits     *congestion.Reader // may be nil

	mu       sync.Mutex // guards what follows, and the marked fields of the readers
	readers  []*Reader
	writable chan struct{} // has a token if the writer should look again; the writer makes it before its first wait
	keep     bool
	first    int64   // the offset of blocks; see Forget
	blocks   []block // the bytes that were spilled; no reader is between their end and base
	mem      []byte  // the bytes from base on
	base     int64
	reserved int64 // the part of the budget that mem uses
	length   int64 // the announced total, or -1
	held     int64 // the size of the write that reached length
	stalled  bool
	err      error // io.EOF or why the response broke; nil until End
	endedAt  time.Time
}

// NewSpool returns a spool that reads up to readAhead bytes ahead of a stalled reader, as far as the budget allows.
func NewSpool(readAhead int64, budget Budget) *Spool {
	return &Spool{readAhead: readAhead, budget: budget}
}

func (s *Spool) expect(length int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.length = length
}

// total returns the number of bytes written. The caller holds s.mu.
func (s *Spool) total() int64 { return s.base + int64(len(s.mem)) }

// hasClient reports whether anybody will read more.
func (s *Spool) hasClient() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wanted()
}

func (s *Spool) wanted() bool { return s.keep || len(s.readers) > 0 }

// start takes over p as the first bytes of the body.
func (s *Spool) start(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mem = p
	if s.total() == s.length {
		s.held = s.length
	}
	if !s.wanted() {
		s.trim()
	}
	s.notifyReaders()
}

// Write adds to the body of a spool that has no Attempt. It returns ErrNoClient if nobody will read the bytes.
func (s *Spool) Write(ctx context.Context, p []byte) error { return s.write(ctx, p, time.Time{}) }

func (s *Spool) write(ctx context.Context, p []byte, deadline time.Time) error {
	s.spill(len(p))
	defer func() { s.waits.Record(false, s.waited) }()
	for stalled := false; ; {
		if ok, err := s.tryWrite(p, stalled || s.waited >= slowAfter); ok || err != nil {
			return err
		}
		if !deadline.IsZero() && !time.Now().Before(deadline) {
			return context.DeadlineExceeded
		}
		start := time.Now()
		s.waits.Record(true, s.waited)
		select {
		case <-s.writable:
		case <-time.After(stallAfter): // also retries the budget
			stalled = true
			s.cutPaused(deadline)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		s.waited += time.Since(start)
	}
}

func (s *Spool) tryWrite(p []byte, stalled bool) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.wanted() {
		return false, ErrNoClient
	}
	s.stalled = s.stalled || stalled
	size := int64(len(p))
	if len(s.mem) > 0 && int64(len(s.mem))+size > Window {
		if !s.stalled || s.reserved+size > s.readAhead || !s.budget.TryAcquire(size) {
			if s.writable == nil {
				s.writable = make(chan struct{}, 1)
			}
			s.evictLaggards()
			return false, nil
		}
		s.reserved += size
	}
	s.mem = buffers.Append(s.mem, p)
	if s.total() == s.length {
		s.held = size
	}
	s.notifyReaders()
	return true, nil
}

// evictLaggards fails the readers that keep the stalled spool full while another one waits for more. The caller holds s.mu.
func (s *Spool) evictLaggards() {
	caughtUp := func(r *Reader) bool { return r.offset == s.total() }
	if s.stalled && slices.ContainsFunc(s.readers, caughtUp) {
		s.readers = slices.DeleteFunc(s.readers, func(r *Reader) bool { r.evicted = !caughtUp(r); return r.evicted })
		s.trim()
	}
}

// End ends the body. err is nil if the response is complete and recorded.
func (s *Spool) End(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err, s.endedAt = err, time.Now(); err == nil {
		s.err, s.held = io.EOF, 0
	}
	s.notifyReaders()
}

func (s *Spool) notifyReaders() {
	for _, r := range s.readers {
		chans.Notify(r.readable)
	}
}

// trim forgets what all readers have passed, once that is at least half of the memory. The caller holds s.mu.
func (s *Spool) trim() {
	if s.keep {
		return
	}
	if len(s.readers) == 0 && len(s.blocks) > 0 {
		s.disk.release(s.blocks)
		s.blocks = nil
	}
	passed := int64(len(s.mem))
	for _, r := range s.readers {
		passed = min(passed, r.offset-s.base)
	}
	if 2*passed < int64(len(s.mem)) {
		return
	}
	switch rest := s.mem[passed:]; {
	case len(rest) == 0:
		s.mem = buffers.Free(s.mem)
	case cap(s.mem) > 2*Window:
		s.mem = buffers.Append(nil, rest)
	default:
		s.mem = append(s.mem[:0], rest...)
	}
	s.base += passed
	excess := min(s.reserved, max(int64(len(s.mem))-Window, 0))
	s.budget.Release(s.reserved - excess)
	s.reserved = excess
	chans.Notify(s.writable)
}
