package pebblestore

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

// Postpone schedules a retry of a webhook delivery. It implements store.Transitions.
func (s *Store) Postpone(ctx context.Context, e job.Entry, next job.Webhook) error {
	_, err := s.transition(ctx, e.ID, func(c *change) (func(job.Order), error) {
		if err := s.checkQueued(job.Deliveries, e); err != nil {
			return nil, err
		}
		next.Order = 0
		c.dequeue(job.Deliveries, e.Lane, e.Order)
		c.set(appendDue(nil, next.DueAt, byte(store.DueDelivery), e.ID), appendLane(nil, e.Lane))
		return func(job.Order) { s.queuedWebhooks.remove(e.ID) },
			s.setRecord(c, appendID(nil, kindWebhook, e.ID), &next, 0)
	})
	return err
}

// Settle gives a webhook delivery its final state. It implements store.Transitions.
func (s *Store) Settle(ctx context.Context, id job.ID, next job.Webhook) error {
	_, err := s.transition(ctx, id, func(c *change) (_ func(job.Order), err error) {
		next.Order, next.DueAt = 0, 0
		at, known := s.queuedWebhooks.get(id)
		if known && !next.State.Owable() {
			s.settleCached(c, at, next.State)
		} else if at.expiresAt, err = s.settleStored(c, id, &next); err != nil {
			return nil, err
		}
		var buf [64]byte
		return func(job.Order) { s.queuedWebhooks.remove(id) },
			s.setRecord(c, appendTimed(buf[:0], kindExpiry, at.expiresAt, id), &next, 0)
	})
	return err
}

// settleCached is settleStored for a delivery that has not failed. It needs no read.
func (s *Store) settleCached(c *change, at cachedEntry, outcome job.WebhookState) {
	id := at.entry.ID
	c.dequeue(job.Deliveries, at.entry.Lane, at.entry.Order)
	c.indexKept(id, at.kept, outcome)
	if at.payload && !at.kept {
		s.removePayload(c, id)
	}
	c.setDigest(id, at.digest.WithWebhook(outcome))
}

// settleStored ends a pending delivery, and keeps the job longer if it has failed. It returns the job's expiry time.
func (s *Store) settleStored(c *change, id job.ID, next *job.Webhook) (int64, error) {
	now, err := s.snapshot(id)
	if err != nil {
		return 0, err
	}
	if now.Webhook.Phase() != job.WebhookPending {
		return 0, store.ErrStale
	}
	s.dequeueDelivery(c, now, next.State)
	if now.Webhook = *next; !next.State.Owable() || s.failedTTL <= 0 {
		c.setDigest(id, listing.AppendDigest(nil, now))
		return now.State.ExpiresAt, nil
	}
	next.FailedAt = time.Now().UnixMilli()
	s.extended.Store(true)
	now.State = s.history.AfterFailedWebhook(now.Job, now.State, next.FailedAt, s.failedTTL)
	return now.State.ExpiresAt, s.restate(c, now)
}

// dequeueDelivery removes a pending webhook delivery from its queue or the retry schedule. It also deletes a payload that
// neither a reader nor a redelivery needs.
func (s *Store) dequeueDelivery(c *change, now job.Snapshot, outcome job.WebhookState) {
	var buf [64]byte
	id := now.Job.ID
	c.remove(appendID(buf[:0], kindWebhook, id))
	switch result := now.State.Result; {
	case result.KeptWhole():
		c.indexKept(id, true, outcome)
	case outcome.Owable():
	case result != nil && result.Truncated:
		s.removePayload(c, id)
	default: // saves a small job the lookup of parts
		c.remove(appendID(buf[:0], kindPayload, id))
	}
	if now.Webhook.DueAt != 0 {
		c.singleDelete(appendDue(buf[:0], now.Webhook.DueAt, byte(store.DueDelivery), id))
	} else {
		c.dequeue(job.Deliveries, now.Job.WebhookLane(), now.Webhook.Order)
	}
}

// Owe queues a webhook redelivery. It implements store.Transitions.
func (s *Store) Owe(ctx context.Context, id job.ID) (job.Entry, error) {
	var lane job.Lane
	order, err := s.transition(ctx, id, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(id)
		if err != nil {
			return nil, err
		}
		if !now.Webhook.State.Settled() {
			return nil, store.ErrStale
		}
		lane = now.Job.WebhookLane()
		c.durable = s.wal.syncMode // a client waits for the acknowledgement
		next := job.Webhook{State: job.WebhookPending}
		c.singleDelete(appendTimed(nil, kindExpiry, now.State.ExpiresAt, id))
		err = s.setRecord(c, appendID(nil, kindWebhook, id), &next, 0)
		c.stampRecord()
		c.enqueue(job.Deliveries, lane, id)
		return nil, errors.Join(err, s.restate(c, job.Snapshot{Job: now.Job, State: keyclaim.BeforeRedelivery(now), Webhook: next}))
	})
	if err != nil {
		return job.Entry{}, err
	}
	return job.Entry{Lane: lane, Order: order, ID: id}, nil
}
