package pebblestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// Insert adds a job at the tail of its tenant queue. It implements store.Jobs.
func (s *Store) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	return s.add(ctx, j, start{}, d)
}

// InsertBegun adds a job and starts its first attempt. It implements store.Jobs.
func (s *Store) InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error) {
	first := attempt(openattempt.First(j, startedAt))
	if s.mayDefer(j, d) {
		return s.deferInsert(j, first), nil
	}
	return s.add(ctx, j, start{begun: &first}, d)
}

// start says where a new job begins. The zero value is the tail of its tenant queue.
type start struct {
	begun *attempt // the job's open first attempt
	dueAt int64    // when the job leaves the retry schedule, in Unix ms
}

// add inserts a job.
func (s *Store) add(ctx context.Context, j *job.Job, at start, d store.Durability) (store.Inserted, error) {
	var hash job.KeyHash
	var former keyEntry
	keyed := indexesKey(j)
	if keyed {
		hash = j.Request.Key().Hash()
	}
	if err := s.lockInsert(ctx, j, hash); err != nil {
		return store.Inserted{}, s.wrapIfFull(err)
	}
	if keyed {
		var err error
		if former, err = s.holder(ctx, hash); err != nil || former.held && former.Excludes(j) {
			s.unlockInsert(j, hash)
			if err != nil {
				return store.Inserted{}, err
			}
			got := s.effectiveDurability(j, d)
			if got == store.Sync && !s.wal.syncMode { // the existing job may not be synced yet
				err = s.Sync(ctx)
			}
			return store.Inserted{Holder: new(former.Holder), Durability: got}, err // copied so that only a duplicate allocates
		}
	}
	entry := job.Entry{Lane: j.Lane(), ID: j.ID}
	c, err := s.buildInsert(j, entry, hash, at)
	if err != nil {
		return store.Inserted{}, err
	}
	if err := s.markOriginal(ctx, c, j); err != nil {
		return store.Inserted{}, s.abort(c, err)
	}
	got := s.effectiveDurability(j, d)
	c.durable = got == store.Sync
	if err := s.committer.submit(ctx, c); err != nil {
		return store.Inserted{}, s.abort(c, err)
	}
	// Only a failure of the whole store can now reject the job, so the next job of a bulk request cannot leave a gap.
	caller.Numbered(ctx)
	entry.Order, err = s.await(ctx, c)
	s.reclaimer.inserted.Store(true)
	if err == nil && !former.ID.IsZero() && former.ID != j.RedriveOf {
		s.markRerun(ctx, former.ID, j.ID)
	}
	return store.Inserted{Entry: entry, Durability: got}, err
}

// indexesKey reports whether a new job enters the index of idempotency keys. No request can repeat the random key of an attached job.
func indexesKey(j *job.Job) bool { return j.HasKey() && !j.Request.Attached }

// effectiveDurability returns the durability that the store provides to a caller that requests d. A restart
// cancels a job that ends with its client, so a sync would protect nothing.
func (s *Store) effectiveDurability(j *job.Job, d store.Durability) store.Durability {
	if s.wal.syncMode && !j.EndsWithClient() || d == store.Sync {
		return store.Sync
	}
	return store.Flush
}

// buildInsert builds the change that inserts a job. It takes over the locks of lockInsert.
func (s *Store) buildInsert(j *job.Job, entry job.Entry, hash job.KeyHash, at start) (*change, error) {
	c := s.newChange()
	keyed := indexesKey(j)
	if keyed || !j.RedriveOf.IsZero() {
		c.unlock = func() { s.unlockInsert(j, hash) }
	}
	if s.volume.full() {
		return nil, s.abort(c, store.ErrFull)
	}
	err := s.setJob(c, j, 0)
	c.stampRecord()
	if keyed {
		c.setHolder(j, hash)
	}
	c.setOrdered(j)
	switch {
	case at.begun != nil:
		err = errors.Join(err, s.beginFirstAttempt(c, j, entry, at.begun))
	case at.dueAt != 0:
		c.setDeadline(j.ID, j.Deadline)
		err = errors.Join(err, s.schedule(c, j.ID, entry.Lane, job.State{DueAt: at.dueAt}))
	default:
		s.enqueueNew(c, j, entry)
	}
	if err != nil {
		return nil, s.abort(c, err)
	}
	return c, nil
}

// setJob adds a job's entries in the indexes to c, and then its record.
func (s *Store) setJob(c *change, j *job.Job, order job.Order) error {
	var buf [128]byte
	c.buf.Grow(len(j.Request.Body) + spareBytes)
	c.indexJob(j)
	return s.setRecord(c, appendID(buf[:0], kindJob, j.ID), j, order)
}

// enqueueNew adds the queue entry and the deadline of a new job to c.
func (s *Store) enqueueNew(c *change, j *job.Job, entry job.Entry) {
	c.enqueue(job.Calls, entry.Lane, j.ID)
	c.setDeadline(j.ID, j.Deadline)
	// Any change that moves the job is applied after this one, so it evicts the cached entry after this callback has added it.
	c.onVisible = func() { s.queuedJobs.put(cachedEntry{entry: c.withSeq(entry)}) }
}

// beginFirstAttempt adds the attempt record of a new job to c.
func (s *Store) beginFirstAttempt(c *change, j *job.Job, entry job.Entry, a *attempt) error {
	c.onVisible = func() { s.attempts.set(a.open(c.withSeq(entry), j.Deadline)) }
	err := s.setRecord(c, appendID(nil, kindAttempt, j.ID), a, 0)
	c.stampRecord()
	return err
}

// setDeadline adds the job to the deadline index, so that Due returns it once the deadline has passed.
func (c *change) setDeadline(id job.ID, at int64) {
	var buf [64]byte
	c.set(appendTimed(buf[:0], kindDeadline, at, id), nil)
}

// setHolder maps an idempotency key to the job and its payload hash.
func (c *change) setHolder(j *job.Job, hash job.KeyHash) {
	payload := j.Request.Payload()
	var holder [idLen + len(payload)]byte
	copy(holder[copy(holder[:], j.ID[:]):], payload[:])
	var buf [64]byte
	c.set(appendKey(buf[:0], hash), holder[:])
	c.keys = append(c.keys, hash)
}

// Find returns the job that has an idempotency key. It implements store.Jobs. If an insert with that key is in progress, Find
// waits for it to complete.
func (s *Store) Find(ctx context.Context, key job.KeyHash) (store.Holder, error) {
	if err := s.keyLocks.waitUnlocked(ctx, key); err != nil {
		return store.Holder{}, s.wrapIfFull(err)
	}
	e, err := s.holder(ctx, key)
	if err != nil || !e.held {
		return store.Holder{}, cmp.Or(err, store.ErrNotFound)
	}
	return e.Holder, nil
}

// keyEntry is the latest unexpired job of an idempotency key, or zero.
type keyEntry struct {
	store.Holder
	held bool // false once the key is free
}

// holder reads the entry of an idempotency key.
func (s *Store) holder(ctx context.Context, key job.KeyHash) (keyEntry, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return keyEntry{}, err
	}
	defer leave()
	if !s.filter.mayContain(key) {
		return keyEntry{}, nil
	}
	var buf [64]byte
	var h store.Holder
	err = s.get(appendKey(buf[:0], key), func(value []byte) error {
		if len(value) != len(h.ID)+len(h.Payload) {
			return fmt.Errorf("%w: key index entry of %d bytes", errMalformed, len(value))
		}
		h.ID, h.Payload = job.ID(value[:len(h.ID)]), job.PayloadHash(value[len(h.ID):])
		return nil
	})
	var x job.Snapshot
	if err == nil {
		x.State, x.Webhook, err = s.readState(h.ID)
	}
	if err == nil {
		err = s.get(appendID(buf[:0], kindJob, h.ID), func([]byte) error { return nil })
	}
	if errors.Is(err, store.ErrNotFound) {
		return s.keptEntry(h.ID)
	}
	if err == nil {
		// After the store has failed, the job may be visible without having reached the disk.
		err = s.volume.failure()
	}
	hold := x.KeyHold(time.Now().UnixMilli())
	if err == nil && hold == job.KeyHeldForRepeats {
		return s.heldForRepeats(h)
	}
	return keyEntry{Holder: h, held: hold != job.KeyFree}, err
}

// heldForRepeats returns the entry of a job that holds its key only for repeats.
func (s *Store) heldForRepeats(h store.Holder) (keyEntry, error) {
	j, _, err := s.getJob(h.ID)
	if errors.Is(err, store.ErrNotFound) {
		return s.keptEntry(h.ID)
	}
	if err != nil {
		return keyEntry{}, err
	}
	h.OnlyRepeats, h.Fingerprint = true, j.Request.Fingerprint()
	return keyEntry{Holder: h, held: true}, nil
}

// markRerun records that holder has taken the idempotency key of a job, if that makes it the job's redrive. It follows the
// write of holder, because a mark without that job would hide a failure. An error only loses the mark.
func (s *Store) markRerun(ctx context.Context, id, holder job.ID) {
	_, _ = s.transition(context.WithoutCancel(ctx), id, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(id)
		if err != nil || !keyclaim.Reruns(holder, id, now) {
			return nil, cmp.Or(err, store.ErrStale)
		}
		now.State.RedrivenAs = holder
		c.durable = s.wal.syncMode
		return nil, s.restate(c, now)
	})
}
