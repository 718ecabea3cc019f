package client

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// outbox holds the commands that the node has not confirmed, in the order in which they were queued.
type outbox struct {
	slots chan struct{} // a semaphore with one token for each command
	added chan struct{} // wakes the writer of the current connection

	mu       sync.Mutex // guards all below
	commands []queued
	last     uint64 // the number of the newest command
}

type queued struct {
	number  uint64
	id      string
	message []byte
}

func newOutbox(size int) *outbox {
	return &outbox{slots: make(chan struct{}, size), added: make(chan struct{}, 1)}
}

// add waits for room and appends a command. It ignores an ID that is already queued, as the node would.
func (o *outbox) add(ctx context.Context, closed <-chan struct{}, id string, message []byte) error {
	select {
	case <-closed:
		return ErrClosed
	default:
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
	select {
	case o.added <- struct{}{}:
	default:
	}
	return nil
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

// after returns the oldest command with a number above n.
func (o *outbox) after(n uint64) (queued, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i, _ := slices.BinarySearchFunc(o.commands, n+1, func(q queued, n uint64) int { return cmp.Compare(q.number, n) })
	if i == len(o.commands) {
		return queued{}, false
	}
	return o.commands[i], true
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
