package session

import (
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// outbox has the commands that this socket has claimed. The recorder adds them and the backend takes them. The monitor guards it.
type outbox struct {
	expectAnswers bool                       // false for a raw backend
	entries       []transcript.Entry         // not yet written
	unanswered    map[string]protocol.Cursor // written or not
	last          protocol.Cursor
}

// Add appends a claimed command.
func (o *outbox) Add(e *transcript.Entry) {
	o.entries = append(o.entries, *e)
	o.last = e.Cursor
	if !o.expectAnswers {
		return
	}
	if o.unanswered == nil {
		o.unanswered = map[string]protocol.Cursor{}
	}
	o.unanswered[e.MessageID] = e.Cursor
}

// Last returns the cursor of the last command that was added.
func (o *outbox) Last() protocol.Cursor { return o.last }

// Len returns the number of unwritten commands.
func (o *outbox) Len() int { return len(o.entries) }

// Bytes returns the size of the unwritten commands.
func (o *outbox) Bytes() int { return sizeOf(o.entries) }

// First returns the next command to write.
func (o *outbox) First() *transcript.Entry { return &o.entries[0] }

// Shift removes the first command and returns it. An empty outbox holds no memory.
func (o *outbox) Shift() transcript.Entry {
	first := o.entries[0]
	o.entries[0] = transcript.Entry{}
	o.entries = o.entries[1:]
	if len(o.entries) == 0 {
		o.entries = nil
	}
	return first
}

// Clear drops the unwritten commands. They stay unanswered.
func (o *outbox) Clear() { o.entries = nil }

// Unanswered reports whether this socket has claimed a command that the backend has not answered.
func (o *outbox) Unanswered(id string) bool {
	_, ok := o.unanswered[id]
	return ok
}

// Answer removes the commands that an ack or an event answers.
func (o *outbox) Answer(e *transcript.Entry) {
	for _, id := range e.Answers() {
		delete(o.unanswered, id)
	}
}

// ForgetTrimmed keeps a backend that never answers from growing the map beyond the transcript.
func (o *outbox) ForgetTrimmed(b transcript.Bounds) {
	retained := b.Newest + 1 - b.Oldest
	if uint64(len(o.unanswered)) > 2*max(retained, maxQueueLength) {
		maps.DeleteFunc(o.unanswered, func(_ string, c protocol.Cursor) bool { return c.Compare(b.At(b.Oldest)) < 0 })
	}
}

// TakeUnanswered removes the unanswered commands that no longer wait to be written, and returns them in order.
func (o *outbox) TakeUnanswered() (written []transcript.Command) {
	for id, at := range o.unanswered {
		if len(o.entries) == 0 || at.Compare(o.entries[0].Cursor) < 0 {
			written = append(written, transcript.Command{Cursor: at, MessageID: id})
			delete(o.unanswered, id)
		}
	}
	slices.SortFunc(written, func(a, b transcript.Command) int { return a.Cursor.Compare(b.Cursor) })
	return written
}
