package pebblestore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// buildFunc fills a change, and may read the database. It returns the change's onCommit callback, which may be nil.
type buildFunc func(*change) (func(job.Order), error)

// transition locks a job, calls build, and commits the change.
func (s *Store) transition(ctx context.Context, id job.ID, build buildFunc) (job.Order, error) {
	if open, _ := s.attempts.get(id); open.unwritten != nil {
		if err := s.writeDeferred(ctx, id); err != nil {
			return 0, err
		}
	}
	return s.lockAndCommit(ctx, id, build)
}

// lockAndCommit is transition for a build that can handle an unwritten job.
func (s *Store) lockAndCommit(ctx context.Context, id job.ID, build buildFunc) (job.Order, error) {
	if err := s.jobLocks.lock(ctx, id); err != nil {
		return 0, s.wrapIfFull(err)
	}
	leave, err := s.beginRead(ctx)
	if err != nil {
		s.jobLocks.unlock(id)
		return 0, err
	}
	c := s.newChange()
	c.unlock = func() { s.jobLocks.unlock(id) }
	if _, offered := s.offers.get(id); offered {
		err = store.ErrStale
	} else {
		c.onCommit, err = build(c)
	}
	leave()
	if err != nil {
		return 0, s.abort(c, err)
	}
	return s.commit(ctx, c)
}

// Begin records the start of an attempt. It implements store.Transitions.
func (s *Store) Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error {
	_, err := s.transition(ctx, e.ID, func(c *change) (func(job.Order), error) {
		if _, open := s.attempts.get(e.ID); open {
			return nil, store.ErrStale
		}
		if at, known := s.queuedJobs.get(e.ID); !known || at.entry != e {
			if err := s.checkQueued(job.Calls, e); err != nil {
				return nil, err
			}
		}
		rec := attempt(openattempt.New(next, startedAt))
		return func(job.Order) {
			s.queuedJobs.remove(e.ID)
			s.attempts.set(rec.open(e, 0))
		}, s.setRecord(c, appendID(nil, kindAttempt, e.ID), &rec, e.Order)
	})
	return err
}

// Join undoes the start of an open attempt. It implements store.Transitions.
func (s *Store) Join(ctx context.Context, id job.ID) error {
	_, err := s.transition(ctx, id, func(c *change) (func(job.Order), error) {
		open, ok := s.attempts.get(id)
		if !ok {
			return nil, store.ErrStale
		}
		c.singleDelete(appendID(nil, kindAttempt, id))
		if open.Unqueued {
			c.enqueueBegun(open)
		}
		return func(job.Order) {
			s.attempts.remove(id)
			s.queuedJobs.put(cachedEntry{entry: open.entry})
		}, nil
	})
	return err
}

// checkQueued returns store.ErrStale unless the entry is in its tenant queue.
func (s *Store) checkQueued(line job.Line, e job.Entry) error {
	var buf [128]byte
	err := s.get(appendQueueKey(buf[:0], line, e.Lane, e.Order), func(value []byte) error {
		if string(value) != string(e.ID[:]) {
			return store.ErrStale
		}
		return nil
	})
	if errors.Is(err, store.ErrNotFound) {
		return store.ErrStale
	}
	return err
}

// Retry closes the open attempt and schedules a retry. It implements store.Transitions.
func (s *Store) Retry(ctx context.Context, e job.Entry, next job.State) error {
	_, err := s.transition(ctx, e.ID, func(c *change) (func(job.Order), error) {
		open, ok := s.attempts.get(e.ID)
		if !ok || open.Number != next.Tried {
			return nil, store.ErrStale
		}
		next.Order = 0
		c.closeAttempt(open)
		if open.Unqueued {
			c.setDeadline(e.ID, open.deadline)
		}
		c.set(appendDue(nil, next.DueAt, byte(store.DueCall), e.ID), appendLane(nil, open.entry.Lane))
		return func(job.Order) { s.attempts.remove(e.ID) },
			s.setRecord(c, appendID(nil, kindState, e.ID), &next, 0)
	})
	return err
}

// closeAttempt deletes the attempt record and the job's queue entry.
func (c *change) closeAttempt(open openAttempt) {
	if open.unwritten != nil {
		return
	}
	var buf [1 + idLen]byte
	c.singleDelete(appendID(buf[:0], kindAttempt, open.entry.ID))
	if !open.Unqueued {
		c.dequeue(job.Calls, open.entry.Lane, open.entry.Order)
	}
}

// Finish ends a job and queues its webhook delivery. It implements store.Transitions. It uses the job's stored position, not the
// position that the caller last saw.
func (s *Store) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	id, hasWebhook := f.Job.ID, f.Job.HasWebhook()
	var lane job.Lane
	if hasWebhook {
		lane = f.Job.WebhookLane()
	}
	kept := f.Next.Result.KeptWhole()
	if (hasWebhook || kept) && len(f.Payload) > partBytes {
		if err := s.beginLargeWrite(ctx); err != nil {
			return job.Entry{}, err
		}
		defer s.endLargeWrite()
	}
	order, err := s.lockAndCommit(ctx, id, func(c *change) (func(job.Order), error) {
		open, isOpen := s.attempts.get(id)
		if err := s.dequeueJob(c, f, open, isOpen); err != nil {
			return nil, err
		}
		c.setPairs(f.Pairs)
		c.removeOrdered(f.Job)
		if f.Job.Request.Ordered() {
			c.durable = s.wal.syncMode || f.Job.OrderSync
		}
		digest, err := s.setFinalState(c, f, lane)
		if f.ReplaceJob || open.unwritten != nil {
			err = errors.Join(err, s.setJob(c, f.Job, 0))
		}
		entered := s.ledger.enabled && f.Job.InLedger(f.Next)
		if entered {
			err = errors.Join(err, s.appendLedgerEntry(c, f))
		}
		expiresAt, payload := f.Next.ExpiresAt, f.Payload != nil // so that f stays off the heap
		return func(order job.Order) {
			if entered {
				s.ledger.appended.Add(1)
			}
			s.attempts.remove(id)
			s.queuedJobs.remove(id)
			if hasWebhook {
				entry := job.Entry{Lane: lane, Order: order, ID: id}
				s.queuedWebhooks.put(cachedEntry{entry: entry, expiresAt: expiresAt, payload: payload, kept: kept, digest: digest})
			}
		}, err
	})
	if !f.Job.EndsWithClient() {
		s.wal.hurry()
	}
	if err != nil || !hasWebhook {
		return job.Entry{}, err
	}
	return job.Entry{Lane: lane, Order: order, ID: id}, nil
}

// setFinalState writes the final state of a job and queues its webhook in lane. A job without a webhook enters the expiry index
// instead, as other jobs do when their webhook delivery ends. It returns the digest of a job with a webhook.
func (s *Store) setFinalState(c *change, f store.Finish, lane job.Lane) (listing.Digest, error) {
	var buf [64]byte
	id, next := f.Job.ID, f.Next
	next.Order, next.DueAt = 0, 0
	if next.Result != nil {
		c.buf.Grow(len(next.Result.Body) + min(len(f.Payload), partBytes) + spareBytes)
	}
	if err := s.setRecord(c, appendID(buf[:0], kindState, id), &next, 0); err != nil {
		return nil, err
	}
	ended := job.Snapshot{Job: f.Job, State: next}
	if f.Job.HasWebhook() {
		ended.Webhook.State = job.WebhookPending
		c.stampRecord()
		c.enqueue(job.Deliveries, lane, id)
	}
	if f.Payload != nil && (f.Job.HasWebhook() || next.Result.KeptWhole()) {
		c.setPayload(id, f.Payload)
		c.indexKept(id, next.Result.KeptWhole(), job.WebhookNone)
	}
	var space [listing.MaxDigestBytes]byte
	digest := listing.AppendDigest(space[:0], ended)
	if c.setDigest(id, digest); f.Job.HasWebhook() {
		return append(listing.Digest(nil), digest...), nil
	}
	return nil, s.setRecord(c, appendTimed(buf[:0], kindExpiry, next.ExpiresAt, id), &job.Webhook{}, 0)
}

// dequeueJob deletes the deadline of an ending job, along with its open attempt, queue entry or scheduled retry.
func (s *Store) dequeueJob(c *change, f store.Finish, open openAttempt, isOpen bool) error {
	if !open.Unqueued {
		var buf [64]byte
		c.singleDelete(appendTimed(buf[:0], kindDeadline, f.Job.Deadline, f.Job.ID))
	}
	if isOpen {
		if open.Number != f.Next.Tried {
			return store.ErrStale
		}
		c.closeAttempt(open)
		return nil
	}
	now, err := s.snapshot(f.Job.ID)
	switch {
	case err != nil:
		return err
	case now.State.Phase().Ended() || now.State.Tried != f.Next.Tried:
		return store.ErrStale
	case now.State.DueAt != 0:
		c.singleDelete(appendDue(nil, now.State.DueAt, byte(store.DueCall), f.Job.ID))
		c.removeDelayHint(f.Job.ID, now.State)
	default:
		c.dequeue(job.Calls, now.Job.Lane(), now.State.Order)
	}
	return nil
}

// Record rewrites a job's state without moving the job. It implements store.Transitions.
func (s *Store) Record(ctx context.Context, id job.ID, next job.State) error {
	_, err := s.transition(ctx, id, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(id)
		if err != nil {
			return nil, err
		}
		open, isOpen := s.attempts.get(id)
		if now.State.Phase() != next.Phase() || now.State.Tried != next.Tried || isOpen && open.Number != next.Tried {
			return nil, store.ErrStale
		}
		next = next.WithRetentionOf(now.State)
		next.Order, next.DueAt = 0, now.State.DueAt
		if next.Phase().Ended() {
			next.RedrivenAs = cmp.Or(next.RedrivenAs, now.State.RedrivenAs)
			return nil, s.restate(c, job.Snapshot{Job: now.Job, State: next, Webhook: now.Webhook})
		}
		closes := isOpen && next.Recorded(open.Number)
		if closes {
			c.singleDelete(appendID(nil, kindAttempt, id))
		}
		if closes && open.Unqueued {
			c.enqueueBegun(open)
		}
		return func(job.Order) {
			if closes {
				s.attempts.remove(id)
			}
		}, s.setRecord(c, appendID(nil, kindState, id), &next, now.State.Order)
	})
	return err
}
