package pebblestore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/stopwatch"
)

const (
	maxBatchChanges = 512 // maximum number of changes in one batch
	// maxPendingBatches is how many applied batches may wait for their WAL write. A larger number would only hide a slow disk.
	maxPendingBatches = 32
	// seqReserveStep is how many sequence numbers are reserved on disk at a time. The reservation prevents reuse of a number after
	// a restart, even if all queues are empty then.
	seqReserveStep = 1 << 16
)

// committer applies all changes, one batch at a time, using two goroutines. run merges the queued changes into a batch, assigns
// sequence numbers and applies the batch. acknowledge waits for each batch's WAL write, in the same order. It completes the
// changes that need no sync and passes the rest to the walSyncer. As a result, sequence numbers become visible in order, and a
// slow disk leads to larger batches instead of more batches.
type committer struct {
	db     *pebble.DB
	wal    *walSyncer
	volume *volume
	filter *keyFilter
	purges *purge.Schedule

	batches, changes atomic.Int64 // committed so far
	// maxBatchBytes limits a batch of several changes, so that one batch does not fill a memtable.
	maxBatchBytes int

	// mu guards the queue, so that a change is either taken by run or canceled by its caller, never both.
	mu     sync.Mutex
	queue  []*change
	closed bool
	wake   chan struct{} // capacity 1; signals that the queue has changes or is closed

	applying stopwatch.Watch // runs while Pebble applies a batch
	lastSeq  atomic.Uint64   // the highest sequence number that was taken

	// run owns these fields: the highest sequence number reserved on disk, and scratch space for merge.
	reservedSeq    job.Order
	writes         []write
	sorted         []sortKey
	deletesContent bool // the batch that merge has returned needs a purge
	// run calls flushMemtable after requestFlush. See Store.flushFailedWALs.
	flushMemtable  func()
	flushRequested atomic.Bool

	applied chan appliedBatch
	// since is when the batch that acknowledge is waiting for was applied, in Unix ns, or 0 if there is no such batch.
	since atomic.Int64
	done  sync.WaitGroup
}

// appliedBatch is an applied Pebble batch and the changes that it contains.
type appliedBatch struct {
	batch   *pebble.Batch
	changes []*change
	applied time.Time
}

func (c *committer) start() {
	c.wake = make(chan struct{}, 1)
	c.applied = make(chan appliedBatch, maxPendingBatches)
	c.done.Go(c.run)
	c.done.Go(c.acknowledge)
}

// stop rejects further changes and waits until every submitted change has completed or is waiting for its sync.
func (c *committer) stop() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.signal()
	c.done.Wait()
}

func (c *committer) signal() { chans.Notify(c.wake) }

func (c *committer) submit(ctx context.Context, ch *change) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := c.volume.failure(); err != nil {
		return err
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return store.ErrClosed
	}
	ch.queued = true
	c.queue = append(c.queue, ch)
	first := len(c.queue) == 1
	c.mu.Unlock()
	if first {
		c.signal()
	}
	return nil
}

// cancel removes a change from the queue. It reports false if run has already taken the change.
func (c *committer) cancel(ch *change) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !ch.queued {
		return false
	}
	c.queue = slices.DeleteFunc(c.queue, func(other *change) bool { return other == ch })
	ch.queued = false
	return true
}

// take dequeues the changes for one batch. more reports whether the queue still has changes. open reports whether the committer
// still accepts new ones.
func (c *committer) take(buf []*change) (taken []*change, more, open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, size := 0, 0
	for n < len(c.queue) && n < maxBatchChanges && size < c.maxBatchBytes {
		c.queue[n].queued = false
		size += c.queue[n].size()
		n++
	}
	taken = append(buf[:0], c.queue[:n]...)
	rest := copy(c.queue, c.queue[n:])
	clear(c.queue[rest:])
	c.queue = c.queue[:rest]
	return taken, rest > 0, !c.closed
}

func (c *committer) run() {
	defer close(c.applied)
	var taken []*change
	for {
		more, open := false, false
		// Yield so that goroutines about to submit can join this batch. One large batch is cheaper than many small ones.
		runtime.Gosched()
		taken, more, open = c.take(taken)
		if len(taken) > 0 {
			c.apply(taken)
		}
		if c.flushRequested.Swap(false) {
			c.flushMemtable()
		}
		if more {
			continue
		}
		if !open {
			return
		}
		<-c.wake
	}
}

func (c *committer) requestFlush() {
	c.flushRequested.Store(true)
	c.signal()
}

// apply merges the changes into one batch and applies it.
func (c *committer) apply(changes []*change) {
	batch, err := c.merge(changes)
	if err == nil {
		err = c.volume.failure()
	}
	if err == nil {
		c.applying.Start()
		err = c.db.ApplyNoSyncWait(batch, pebble.Sync)
		c.applying.Stop()
	}
	if err != nil {
		// Nothing was applied: the batch is malformed, or the store has failed.
		for _, ch := range changes {
			ch.complete(err)
		}
		return
	}
	if c.deletesContent {
		c.purges.Deleted()
	}
	c.batches.Add(1)
	c.changes.Add(int64(len(changes)))
	g := appliedBatch{batch: batch, changes: slices.Clone(changes), applied: time.Now()}
	for _, ch := range changes {
		if ch.onVisible != nil {
			ch.onVisible()
		}
	}
	c.applied <- g
}

// merge assigns sequence numbers and writes the changes into one batch, sorted by key. Memtable insertion is most of the cost of a
// change, and it is cheaper for adjacent keys. Sorting is safe because no two changes in a batch write the same key: each writer
// holds the lock on its job or idempotency key.
func (c *committer) merge(changes []*change) (*pebble.Batch, error) {
	c.writes = c.writes[:0]
	size := 0
	for _, ch := range changes {
		if len(ch.seqOffsets) > 0 {
			ch.assignSeqs(c.takeSeqs(len(ch.seqBoundaries) + 1))
		}
		for _, key := range ch.keys {
			c.filter.add(key)
		}
		size += ch.size()
		c.writes = append(c.writes, ch.parts...)
		buf := ch.buf.Bytes()
		for _, o := range ch.ops {
			c.writes = append(c.writes, write{kind: o.kind, key: buf[o.from:o.mid], value: buf[o.mid:o.end]})
		}
	}
	batch := c.db.NewBatchWithSize(size + 16*len(c.writes) + 64)
	for _, r := range c.sort() {
		if err := c.writes[r.index].addTo(batch); err != nil {
			return nil, err
		}
	}
	c.deletesContent = slices.ContainsFunc(c.writes, write.deletesContent)
	clear(c.writes)
	if last := job.Order(c.lastSeq.Load()); last > c.reservedSeq {
		c.reservedSeq = last + 1 + seqReserveStep
		reserved := uint64(c.reservedSeq)
		return batch, errors.Join(setMeta(batch, metaSequence, reserved), setMeta(batch, metaSequenceCopy, reserved))
	}
	if batch.Empty() { // Sync submits no writes, and Pebble does not sync an empty batch
		err := batch.LogData(nil, nil)
		return batch, err
	}
	return batch, nil
}

// takeSeqs returns the first of n unused sequence numbers. The next batch reserves them on disk.
func (c *committer) takeSeqs(n int) job.Order {
	return job.Order(c.lastSeq.Add(uint64(n))) - job.Order(n) + 1
}

// sortKey holds the first eight bytes of a write's key as a number. Comparing these numbers usually decides the order.
type sortKey struct {
	prefix uint64
	index  int // index into committer.writes
}

// sort returns the writes in the order of their keys.
func (c *committer) sort() []sortKey {
	c.sorted = c.sorted[:0]
	for i, w := range c.writes {
		var start [8]byte
		copy(start[:], w.key)
		c.sorted = append(c.sorted, sortKey{prefix: binary.BigEndian.Uint64(start[:]), index: i})
	}
	slices.SortFunc(c.sorted, func(a, b sortKey) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return bytes.Compare(c.writes[a.index].key, c.writes[b.index].key)
	})
	return c.sorted
}

// write is one write of a batch.
type write struct {
	kind       pebble.InternalKeyKind
	key, value []byte
}

func (w write) addTo(batch *pebble.Batch) error {
	switch w.kind {
	case pebble.InternalKeyKindDelete:
		return batch.Delete(w.key, nil)
	case pebble.InternalKeyKindSingleDelete:
		return batch.SingleDelete(w.key, nil)
	default:
		return batch.Set(w.key, w.value, nil)
	}
}

// acknowledge waits for the WAL write of each applied batch and then passes its changes to completeOrAwaitSync.
func (c *committer) acknowledge() {
	for g := range c.applied {
		c.since.Store(g.applied.UnixNano())
		err := g.batch.SyncWait()
		// A frozen volume hides its error from Pebble, so check the volume directly.
		if failure := c.volume.failure(); failure != nil {
			err = failure
		}
		c.since.Store(0)
		c.completeOrAwaitSync(g.changes, err)
		if err == nil {
			err = g.batch.Close()
		}
		if err != nil {
			c.volume.fail(err)
		}
	}
}

// completeOrAwaitSync completes the changes that failed or need no sync, and passes the rest to the walSyncer. It reuses the
// slice.
func (c *committer) completeOrAwaitSync(changes []*change, err error) {
	left := changes[:0]
	for _, ch := range changes {
		if err == nil && ch.durable {
			left = append(left, ch)
			continue
		}
		ch.complete(err)
	}
	c.wal.await(left)
}

// lag returns how long the oldest applied batch has been waiting for its WAL write.
func (c *committer) lag(now time.Time) time.Duration {
	since := c.since.Load()
	if since == 0 {
		return 0
	}
	return max(0, now.Sub(time.Unix(0, since)))
}
