package events

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ErrClosed is returned by Next after the subscription or its hub has been closed.
var ErrClosed = errors.New("events: subscription closed")

// Subscription receives the live events of one job. Only one goroutine may call Next. Any goroutine may call Confirm and Close.
type Subscription struct {
	hub   *Hub
	id    job.ID
	topic *topic
	// ready signals Next to check the buffer again.
	ready chan struct{}
	// result keeps the JSON of a large terminal event until Close.
	result atomic.Pointer[tempfile.Body]

	// The shard's mutex guards the following fields.
	buffer   []Event
	lost     int  // ID of the last dropped event not yet reported by a gap event; 0 for none
	closed   bool // Close was called
	ended    bool // the terminal event has been buffered
	extended bool // Hub.End waits for it beyond Config.Wait
}

// put buffers an event and returns the number of progress events that it dropped. Only the latest position event is kept, and a
// position event never evicts another event. If the buffer is full, put drops the oldest event, and the subscriber gets a gap
// event. A terminal event is always buffered, and the hub publishes nothing after it.
func (s *Subscription) put(e Event, limit int) (dropped int) {
	s.buffer = slices.DeleteFunc(s.buffer, func(old Event) bool { return old.Name == NamePosition })
	switch full := len(s.buffer) >= limit; {
	case full && e.Name == NamePosition:
		return 1
	case full:
		s.lost = s.buffer[0].Seq
		s.buffer = slices.Delete(s.buffer, 0, 1)
		dropped = 1
	}
	s.buffer = append(s.buffer, e)
	s.ended = e.Terminal()
	if encoded := e.encoded(); encoded != nil {
		s.result.Store(encoded.Retain())
	}
	s.wake()
	return dropped
}

// wake signals Next to check the buffer again.
func (s *Subscription) wake() { chans.Notify(s.ready) }

// Next blocks until the next event is available and returns it. It returns io.EOF after the terminal event, and ctx.Err() when ctx
// is done. It returns ErrClosed after Close, or once the hub is closed and the buffer is empty.
func (s *Subscription) Next(ctx context.Context) (Event, error) {
	for {
		closed := chans.Poll(s.hub.closed) // checked first, so that events buffered before the close are still returned
		if e, err := s.take(); err != nil || e.Name != "" {
			return e, err
		}
		if closed {
			return Event{}, ErrClosed
		}
		select {
		case <-s.ready:
		case <-s.hub.closed:
		case <-ctx.Done():
			return Event{}, ctx.Err()
		}
	}
}

// take removes and returns the next buffered event, or the zero Event if there is none.
func (s *Subscription) take() (Event, error) {
	sh := s.hub.shard(s.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	switch {
	case s.closed:
		return Event{}, ErrClosed
	case len(s.buffer) > 0 && s.lost > 0:
		gap := Gap(s.buffer[0].Seq, GapSlowReader)
		gap.Seq, s.lost = s.lost, 0
		return gap, nil
	case len(s.buffer) > 0:
		e := s.buffer[0]
		s.buffer = slices.Delete(s.buffer, 0, 1)
		return e, nil
	case s.ended:
		return Event{}, io.EOF
	default:
		return Event{}, nil
	}
}

// Confirm reports to the hub that the client has received the terminal event: it was written, flushed and, as far as the server can
// detect, accepted. Confirm has no effect once Hub.End has stopped waiting.
func (s *Subscription) Confirm() { s.hub.confirm(s) }

// Wait makes Hub.End wait without a time limit until this subscriber confirms or closes. It is for a subscriber that sends the
// result itself at its client's speed and is guaranteed to call Close.
func (s *Subscription) Wait() { s.hub.extendWait(s) }

// Successor returns a subscription to the job's future events. Unlike one from Hub.Subscribe, it can also confirm a terminal event
// that s has already received. s must be open.
func (s *Subscription) Successor() *Subscription {
	sh := s.hub.shard(s.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return s.hub.join(s.id, s.topic)
}

// Close ends the subscription. Calling it again does nothing.
func (s *Subscription) Close() {
	s.hub.unsubscribe(s)
	s.result.Swap(nil).Release()
}
