package session

import (
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// backlog measures how far the clients are behind the backend, whose reader pauses when that is too far. The monitor guards it.
type backlog struct {
	newest         protocol.Cursor // the last entry recorded from the backend
	delivered      protocol.Cursor // the last entry written to the client
	deliveredBytes int64           // of all payloads written to the client
	followed       protocol.Cursor // how far the followers have come
	unseen         int             // bytes received without the client and since a follower's last heartbeat

	sizeLimit int // of the transcript, according to the last receipt; 0 for none
	// undelivered are the recorded events that no client is known to have, while there is a size limit.
	undelivered      []recordedEvent
	undeliveredBytes int
}

type recordedEvent struct {
	at    protocol.Cursor
	bytes int
}

// SetSizeLimit sets the transcript's size limit.
func (l *backlog) SetSizeLimit(bytes int) { l.sizeLimit = bytes }

// SizeLimit returns the transcript's size limit, or 0.
func (l *backlog) SizeLimit() int { return l.sizeLimit }

// Add counts an event that was just recorded.
func (l *backlog) Add(e *transcript.Entry) {
	l.newest = e.Cursor
	if l.sizeLimit > 0 {
		event := recordedEvent{e.Cursor, replay.Size(e)}
		l.undelivered = append(l.undelivered, event)
		l.undeliveredBytes += event.bytes
		l.dropDelivered()
	}
}

// AddUnseen counts a message that was received without the client.
func (l *backlog) AddUnseen(bytes int) { l.unseen += bytes }

// Deliver counts an entry that was written to the client.
func (l *backlog) Deliver(at protocol.Cursor, bytes int) {
	l.delivered = at
	l.deliveredBytes += int64(bytes)
	l.dropDelivered()
}

// Delivered returns the last entry written to the client.
func (l *backlog) Delivered() protocol.Cursor { return l.delivered }

// DeliveredBytes returns the size of all payloads written to the client.
func (l *backlog) DeliveredBytes() int64 { return l.deliveredBytes }

// Follow counts the heartbeat of a follower that has come as far as at.
func (l *backlog) Follow(at protocol.Cursor) {
	l.unseen = 0
	l.followed = later(l.followed, at)
	l.dropDelivered()
}

func (l *backlog) dropDelivered() {
	reached := later(l.delivered, l.followed)
	for len(l.undelivered) > 0 && l.undelivered[0].at.Compare(reached) <= 0 {
		l.undeliveredBytes -= l.undelivered[0].bytes
		l.undelivered = l.undelivered[1:]
	}
}

// NearTrimming reports whether the backend must wait, because the store would soon trim events that the client lacks. A store trims
// to seven eighths of its size limit, which must also hold what a dead socket has buffered. Half of the limit is always available.
func (l *backlog) NearTrimming(unrecordedBytes int) bool {
	const socketBufferBytes = 8 << 20
	room := max(l.sizeLimit/2, l.sizeLimit/8*7-socketBufferBytes)
	return l.sizeLimit > 0 && l.undeliveredBytes+unrecordedBytes >= room
}

// Reaches reports whether the unseen bytes or the undelivered entries have reached a limit.
func (l *backlog) Reaches(bytes, entries int) bool {
	reached := later(l.delivered, l.followed)
	return l.unseen >= bytes || distance(reached, l.newest) >= entries
}

func later(a, b protocol.Cursor) protocol.Cursor {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// distance returns how many entries follow from up to to, as far as the numbers tell.
func distance(from, to protocol.Cursor) int {
	switch {
	case to.Compare(from) <= 0:
		return 0
	case to.Epoch != from.Epoch:
		return int(to.Seq)
	}
	return int(to.Seq - from.Seq)
}
