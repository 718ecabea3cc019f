package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// outbox holds the commands that the node has not confirmed, in the order in which they were queued.
type outbox struct {
	slots chan struct{} // a semaphore with one token for each command
	added chan struct{} // wakes the writer of the current connection

	mu       sync.Mutex // guards all below
	commands []queued
	last     uint64 // the number of the newest command
	// The highest numbers that were sent: on this connection, on any, and on any that was unrecorded.
	sent, everSent, relayed uint64
	unrecorded, held        bool // the state of this connection
	cancellations
}

type queued struct {
	number  uint64
	id      string
	message []byte
}

func newOutbox(size int) *outbox {
	return &outbox{
		slots: make(chan struct{}, size), added: make(chan struct{}, 1),
		cancellations: cancellations{shown: map[string]bool{}, unsent: map[string]bool{}},
	}
}

// add waits for room and appends a command. It ignores an ID that is already queued, as the node would.
func (o *outbox) add(ctx context.Context, closed <-chan struct{}, id string, message []byte) error {
	if chans.Poll(closed) {
		return ErrClosed
	}
	select {
	case o.slots <- struct{}{}:
	case <-closed:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.index(id) >= 0 {
		<-o.slots
		return nil
	}
	o.last++
	o.commands = append(o.commands, queued{o.last, id, message})
	o.wakeWriter()
	return nil
}

func (o *outbox) wakeWriter() {
	chans.Notify(o.added)
}

// rewind makes the writer start again at the oldest command. It returns everSent and relayed.
func (o *outbox) rewind(unrecorded bool) (everSent, relayed uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sent, o.unrecorded, o.held = 0, unrecorded, false
	o.wakeWriter()
	return o.everSent, o.relayed
}

// hold stops the writer until release or rewind. It then starts again at the oldest command.
func (o *outbox) hold() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sent, o.held = 0, true
}

func (o *outbox) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held = false
	o.wakeWriter()
}

// oldest returns the ID of the oldest command, unless its number is above n.
func (o *outbox) oldest(n uint64) (id string, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.commands) == 0 || o.commands[0].number > n {
		return "", false
	}
	return o.commands[0].id, true
}

// remove drops a command and reports whether it was queued.
func (o *outbox) remove(id string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := o.index(id)
	if i < 0 {
		return false
	}
	o.commands = slices.Delete(o.commands, i, i+1)
	<-o.slots
	return true
}

// index requires o.mu.
func (o *outbox) index(id string) int {
	return slices.IndexFunc(o.commands, func(q queued) bool { return q.id == id })
}

// next returns the next message to write, and counts it as sent.
func (o *outbox) next() ([]byte, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if message, found := o.nextCancellation(); found {
		return message, true
	}
	i, _ := slices.BinarySearchFunc(o.commands, o.sent+1, func(q queued, n uint64) int { return cmp.Compare(q.number, n) })
	if o.held || i == len(o.commands) {
		return nil, false
	}
	q := o.commands[i]
	o.sent, o.everSent = q.number, max(o.everSent, q.number)
	if !o.unrecorded {
		return q.message, true
	}
	o.relayed = q.number
	return bytes.Replace(q.message, []byte(protocol.TypeCommand), []byte(protocol.TypeRelay), 1), true // the type comes first
}

func (o *outbox) bytes() (total int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, q := range o.commands {
		total += len(q.message)
	}
	return total
}

func (o *outbox) ids() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	ids := make([]string, len(o.commands))
	for i, q := range o.commands {
		ids[i] = q.id
	}
	return ids
}

// recentCursors is a set that forgets its oldest members. The node repeats a maybe_executed report only until a pong
// proves its receipt, so only recent reports can come again.
type recentCursors struct {
	members map[protocol.Cursor]struct{}
	order   []protocol.Cursor
}

const maxRecentCursors = 10_000 // a transcript's default length

func (r *recentCursors) contains(c protocol.Cursor) bool {
	_, found := r.members[c]
	return found
}

func (r *recentCursors) add(c protocol.Cursor) {
	if r.members == nil {
		r.members = map[protocol.Cursor]struct{}{}
	}
	if len(r.order) == maxRecentCursors {
		delete(r.members, r.order[0])
		r.order = r.order[1:]
	}
	r.members[c], r.order = struct{}{}, append(r.order, c)
}
