package transcriptcopy

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// AwaitLimit is how long a message waits for its copy. After that, none waits until the holder is fast again.
	AwaitLimit = time.Second
	// maxBacklog bounds the bytes that a slow holder has yet to get. Otherwise the writers wait, which bounds them too.
	maxBacklog = 16 << 20
)

// outbox holds the updates that the holder has not confirmed. The zero value is open.
type outbox struct {
	mu      sync.Mutex // guards the fields below
	updates []queued
	bytes   int
	slow    bool
	closed  bool // updates have been dropped, so only a new stream may reopen it
}

type queued struct {
	transcriptmove.Update
	bytes int
	done  chan struct{}
}

func (o *outbox) add(u transcriptmove.Update) {
	q := queued{Update: u, done: make(chan struct{})}
	for _, d := range u.Deltas {
		q.bytes += len(d.Head)
		for _, w := range d.Writes {
			q.bytes += len(w.Key) + len(w.Value)
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.slow && o.bytes > maxBacklog {
		o.closeLocked()
	}
	if !o.closed {
		o.updates = append(o.updates, q)
		o.bytes += q.bytes
	}
}

// await implements transcriptmove.Follower.Await.
func (o *outbox) await(ctx context.Context) {
	o.mu.Lock()
	if o.slow || len(o.updates) == 0 {
		o.mu.Unlock()
		return
	}
	last := o.updates[len(o.updates)-1].done
	o.mu.Unlock()
	select {
	case <-last:
	case <-ctx.Done():
	case <-time.After(AwaitLimit):
		o.mu.Lock()
		defer o.mu.Unlock()
		o.slow = true
	}
}

// pending returns the updates in order. They stay until confirm, so that a new stream can send them.
func (o *outbox) pending() []transcriptmove.Update {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := make([]transcriptmove.Update, len(o.updates))
	for i := range all {
		all[i] = o.updates[i].Update
	}
	return all
}

// confirm removes the first n updates, which took some time to send.
func (o *outbox) confirm(n int, took time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.slow = o.slow && took >= AwaitLimit
	o.release(min(n, len(o.updates)))
}

func (o *outbox) release(n int) {
	for _, q := range o.updates[:n] {
		close(q.done)
		o.bytes -= q.bytes
	}
	clear(o.updates[:n])
	o.updates = o.updates[n:]
}

// close drops all updates, and those that follow until open.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closeLocked()
}

func (o *outbox) closeLocked() {
	o.release(len(o.updates))
	o.closed = true
}

func (o *outbox) open() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed, o.slow = false, false
}

func (o *outbox) isOpen() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.closed
}
