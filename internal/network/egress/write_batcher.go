package egress

import (
	"bytes"
	"runtime"
	"sync"
	"time"
)

const (
	// maxBatchBytes is the amount of unsent data at which a writer blocks.
	maxBatchBytes = 64 << 10
	// drainAfterFailedWrite is the time to read the responses that arrived before a write failed. Closing would discard them.
	drainAfterFailedWrite = 5 * time.Second
)

// writeBatcher joins the writes to an HTTP/2 connection. The HTTP/2 client flushes each frame, which would cost two system calls
// for a small request and at least one for each 16 KiB of a large one. The batcher acts like a larger socket buffer: a write
// returns before its bytes are sent, and they count as sent from then on. A goroutine sends them without delay.
type writeBatcher struct {
	mu       sync.Mutex    // guards the fields below
	changed  sync.Cond     // pending was taken, or flushing has ended
	pending  *bytes.Buffer // nil if no bytes wait
	flushing bool          // the goroutine is running
	blocking bool          // a write waits until its bytes are sent
	err      error         // of the write that failed; later writes return it
}

// writeBatched adds p to the next batch.
func (c *conn) writeBatched(p []byte) (int, error) {
	b := &c.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.pending != nil && b.pending.Len() >= maxBatchBytes {
		b.changed.Wait()
	}
	if b.err != nil {
		return 0, b.err
	}
	if b.pending == nil {
		b.pending = c.dialer.batches.Get().(*bytes.Buffer)
	}
	b.pending.Write(p)
	c.sent.Add(int64(len(p)))
	if !b.flushing {
		b.flushing = true
		go c.flush()
	}
	for b.blocking && b.flushing {
		b.changed.Wait()
	}
	return len(p), b.err
}

// flush sends batches until none is pending.
func (c *conn) flush() {
	runtime.Gosched() // requests that are about to write can join the batch
	var err error
	for batch := c.batcher.take(nil); batch != nil; batch = c.batcher.take(err) {
		if err == nil {
			if _, err = batch.WriteTo(c.Conn); err != nil {
				time.AfterFunc(drainAfterFailedWrite, func() { _ = c.Close() }) // in case the reader does not meet the failure
			}
		}
		c.sent.Add(-int64(batch.Len())) // what a failed write has left
		batch.Reset()
		c.dialer.batches.Put(batch)
	}
}

// take records the result of the previous write and returns the pending batch. If there is none, flushing ends.
func (b *writeBatcher) take(err error) (batch *bytes.Buffer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch, b.pending = b.pending, nil
	b.flushing, b.err = batch != nil, err
	b.changed.Broadcast()
	return batch
}

// block makes each later write wait until its bytes are sent.
func (b *writeBatcher) block() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.blocking = true
}
