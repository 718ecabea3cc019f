package httpcopy

import (
	"io"
	"sync/atomic"
	"time"
)

// Stall measures how long a request has been blocked on its peer. The time between two reads of the body does not count,
// so a response that keeps arriving, or that a slow client has yet to read, has not stalled. It is safe for concurrent
// use, and the zero value is not blocked.
type Stall struct {
	since atomic.Int64 // Unix nanoseconds, or zero
}

// Begin starts a wait for the peer.
func (s *Stall) Begin() { s.since.Store(time.Now().UnixNano()) }

// End ends the wait.
func (s *Stall) End() { s.since.Store(0) }

// Exceeds reports whether the current wait has lasted for d.
func (s *Stall) Exceeds(d time.Duration) bool {
	since := s.since.Load()
	return since != 0 && time.Since(time.Unix(0, since)) >= d
}

// Watch returns a body whose reads count as waits.
func (s *Stall) Watch(body io.ReadCloser) io.ReadCloser { return watchedBody{body, s} }

type watchedBody struct {
	io.ReadCloser
	stall *Stall
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.stall.Begin()
	defer b.stall.End()
	return b.ReadCloser.Read(p)
}
