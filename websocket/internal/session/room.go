package session

import (
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// roomPause is the time between two attempts to record entries for which the store has no room.
const roomPause = 250 * time.Millisecond

// room is what a session knows of the space in its store.
type room struct {
	fullSince, retryAt time.Time // zero while the store takes entries
	maxBytes           int       // the transcript's size limit according to the last receipt; 0 for none
	// undelivered are the recorded events that no client is known to have, while there is a size limit.
	undelivered      []recordedEvent
	undeliveredBytes int
}

type recordedEvent struct {
	at    protocol.Cursor
	bytes int
}

// retryLater reports whether err means that the store has no room, and the session may still wait for some. s.mu is held.
func (s *Session) retryLater(err error) bool {
	if !errors.Is(err, transcript.ErrFull) {
		return false
	}
	now := time.Now()
	if s.fullSince.IsZero() {
		s.fullSince = now
	}
	s.retryAt = now.Add(roomPause)
	return now.Sub(s.fullSince) < s.StoreTimeout
}

// takeInbox returns the entries of the next batch. While they wait for room it returns none, so that the session can still
// connect and claim its queued commands, which may be what fills the store. s.mu is held and released.
func (s *Session) takeInbox() []transcript.Entry {
	if !s.retryAt.IsZero() {
		s.awaitFor(time.Until(s.retryAt), func() bool { return len(s.edits) > 0 || s.claim })
		if time.Now().Before(s.retryAt) {
			return nil
		}
	}
	inbox := s.inbox
	s.inbox = nil
	return inbox
}

// noteUndelivered remembers an event that was just recorded. s.mu is held.
func (s *Session) noteUndelivered(at protocol.Cursor, bytes int) {
	if s.maxBytes > 0 {
		s.undelivered, s.undeliveredBytes = append(s.undelivered, recordedEvent{at, bytes}), s.undeliveredBytes+bytes
	}
}

// nearTrimming reports whether undelivered events take half of the transcript's size limit. The backend must then wait, or the
// store would trim them. s.mu is held.
func (s *Session) nearTrimming() bool {
	for delivered := later(s.delivered, s.followed); len(s.undelivered) > 0 && s.undelivered[0].at.Compare(delivered) <= 0; {
		s.undelivered, s.undeliveredBytes = s.undelivered[1:], s.undeliveredBytes-s.undelivered[0].bytes
	}
	return s.maxBytes > 0 && 2*(s.undeliveredBytes+s.events.bytes) >= s.maxBytes
}
