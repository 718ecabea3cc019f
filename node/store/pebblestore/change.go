package pebblestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// change is one atomic group of writes. The calling goroutine builds it and submits it. The committer then owns it until it
// completes.
type change struct {
	ops []op
	buf bytes.Buffer // the keys and values of ops
	// parts are further writes. Their values are too large to copy, and must not be modified.
	parts []write
	// seqOffsets are the offsets in buf at which the committer writes an eight-byte sequence number. A change without offsets gets
	// no sequence number. A change that queues several jobs needs one number for each job. seqBoundaries holds the indexes into
	// seqOffsets at which the next number starts.
	seqOffsets    []int
	seqBoundaries []int
	firstSeq      job.Order // set by the committer
	// keys are the idempotency keys that the change inserts.
	keys []job.KeyHash
	// durable delays completion until the change is synced. Otherwise the change completes once it is written to the WAL.
	durable bool
	// onVisible runs in the committer as soon as readers can see the change. It may be nil.
	onVisible func()
	// onCommit and then unlock run once, just before the result is sent, even if the caller has stopped waiting. onCommit updates
	// in-memory state and is skipped if the change failed. unlock releases the change's locks. Either may be nil.
	onCommit func(order job.Order)
	unlock   func()
	// queued is true while the change is in the committer's queue. The committer's mutex guards it.
	queued bool
	done   chan error // capacity 1; receives the result
}

// spareBytes is enough for what most changes write besides bodies. A change with a body sizes its buffer first, because growing
// the buffer later would copy the body again.
const spareBytes = 2 << 10

// op is one write. Its key and value are ranges of the change's buffer.
type op struct {
	kind     pebble.InternalKeyKind // Set, Delete or SingleDelete
	from     int                    // start of the key
	mid, end int                    // start and end of the value, which follows the key
}

// newChange returns an empty change from the pool. By default it completes without waiting for a sync.
func (s *Store) newChange() *change {
	c, ok := s.changes.Get().(*change)
	if !ok {
		c = &change{done: make(chan error, 1)}
	}
	return c
}

// recycle returns a change to the pool. No other goroutine may still refer to it.
func (s *Store) recycle(c *change) {
	if c.buf.Cap() > 64<<10 {
		return
	}
	c.buf.Reset()
	*c = change{ops: c.ops[:0], buf: c.buf, seqOffsets: c.seqOffsets[:0], seqBoundaries: c.seqBoundaries[:0], keys: c.keys[:0], done: c.done}
	s.changes.Put(c)
}

// complete runs the change's callbacks and sends its result. It must be called exactly once.
func (c *change) complete(err error) {
	if c.onCommit != nil && err == nil {
		c.onCommit(c.firstSeq)
	}
	if c.unlock != nil {
		c.unlock()
	}
	c.done <- err
}

// size returns the bytes that c writes, or slightly more.
func (c *change) size() int { return c.buf.Len() + len(c.parts)*(partBytes+64) }

func (c *change) add(kind pebble.InternalKeyKind, key, value []byte) {
	from := c.buf.Len()
	c.buf.Write(key)
	mid := c.buf.Len()
	c.buf.Write(value)
	c.ops = append(c.ops, op{kind: kind, from: from, mid: mid, end: c.buf.Len()})
}

func (c *change) set(key, value []byte) { c.add(pebble.InternalKeyKindSet, key, value) }

func (c *change) remove(key []byte) { c.add(pebble.InternalKeyKindDelete, key, nil) }

// singleDelete deletes a key that was written exactly once since its last deletion. Pebble drops both operations if they are in
// the same memtable, as happens with the queue entries of a job that finishes quickly.
func (c *change) singleDelete(key []byte) { c.add(pebble.InternalKeyKindSingleDelete, key, nil) }

// enqueue adds an entry at the tail of a tenant queue. The committer fills in the sequence number.
func (c *change) enqueue(line job.Line, lane job.Lane, id job.ID) {
	var buf [128]byte
	c.set(appendQueueKey(buf[:0], line, lane, 0), id[:])
	c.seqOffsets = append(c.seqOffsets, c.ops[len(c.ops)-1].mid-orderLen)
}

func (c *change) dequeue(line job.Line, lane job.Lane, order job.Order) {
	var buf [128]byte
	c.singleDelete(appendQueueKey(buf[:0], line, lane, order))
}

// setRecord adds a write of v, encoded as a record, to c.
func (s *Store) setRecord(c *change, key []byte, v any, order job.Order) error {
	c.set(key, nil)
	err := s.codec.encode(&c.buf, v, order)
	c.ops[len(c.ops)-1].end = c.buf.Len()
	return err
}

// stampRecord makes the committer write the change's sequence number into the record that was just added.
func (c *change) stampRecord() { c.seqOffsets = append(c.seqOffsets, c.buf.Len()-orderLen) }

// nextSeq makes the entries that are added from now on use the next sequence number.
func (c *change) nextSeq() { c.seqBoundaries = append(c.seqBoundaries, len(c.seqOffsets)) }

// assignSeqs writes the change's sequence numbers, starting at order.
func (c *change) assignSeqs(order job.Order) {
	c.firstSeq = order
	steps := c.seqBoundaries
	for i, at := range c.seqOffsets {
		for len(steps) > 0 && steps[0] == i {
			order, steps = order+1, steps[1:]
		}
		binary.BigEndian.PutUint64(c.buf.Bytes()[at:], uint64(order))
	}
}

// withSeq returns e with the first sequence number assigned to the change.
func (c *change) withSeq(e job.Entry) job.Entry {
	e.Order = c.firstSeq
	return e
}

// commit submits c and waits for its result. It always takes ownership of c.
func (s *Store) commit(ctx context.Context, c *change) (job.Order, error) {
	if err := s.committer.submit(ctx, c); err != nil {
		return 0, s.abort(c, err)
	}
	return s.await(ctx, c)
}

// await is the second half of commit, for a change that has been submitted.
func (s *Store) await(ctx context.Context, c *change) (job.Order, error) {
	if ctx.Done() == nil { // the usual case, in which a receive costs half as much as a select
		return s.result(c, <-c.done)
	}
	select {
	case err := <-c.done:
		return s.result(c, err)
	case <-ctx.Done():
	}
	err := s.wrapIfFull(context.Cause(ctx))
	if s.committer.cancel(c) {
		return 0, s.abort(c, err)
	}
	return 0, err
}

// result recycles a completed change and returns its first sequence number with err.
func (s *Store) result(c *change, err error) (job.Order, error) {
	order := c.firstSeq
	s.recycle(c)
	return order, err
}

// wrapIfFull adds store.ErrFull to the error of an abandoned wait if the disk is full.
func (s *Store) wrapIfFull(err error) error {
	if s.volume.full() && !errors.Is(err, store.ErrClosed) {
		return fmt.Errorf("%w: %w", store.ErrFull, err)
	}
	return err
}

// abort completes a change that the committer will not apply, and returns err.
func (s *Store) abort(c *change, err error) error {
	c.complete(err)
	return err
}
