package pebblestore

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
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
	_, err := s.transition(ctx, id, func(c *change) (func(job.Order), error) {
		expiresAt, err := s.dequeueDelivery(c, id, next.State)
		if err == nil && next.State.Owable() && s.failedTTL > 0 {
			next.FailedAt = time.Now().UnixMilli()
			expiresAt, err = s.extendExpiry(c, id, next.FailedAt+s.failedTTL.Milliseconds())
		}
		if err != nil {
			return nil, err
		}
		var buf [64]byte
		next.Order, next.DueAt = 0, 0
		return func(job.Order) { s.queuedWebhooks.remove(id) },
			s.setRecord(c, appendTimed(buf[:0], kindExpiry, expiresAt, id), &next, 0)
	})
	return err
}

// extendExpiry keeps an ended job at least until the given time, and returns its expiry. The job must not be in the expiry index.
func (s *Store) extendExpiry(c *change, id job.ID, until int64) (int64, error) {
	var state job.State
	order, err := s.getRecord(kindState, id, &state)
	if err != nil || state.ExpiresAt >= until {
		return state.ExpiresAt, err
	}
	s.extended.Store(true)
	state.ExpiresAt = until
	return until, s.setRecord(c, appendID(nil, kindState, id), &state, order)
}

// dequeueDelivery removes a pending webhook delivery from its queue or the retry schedule. It also deletes a payload that
// neither a reader nor a redelivery needs. It returns the job's expiry time.
func (s *Store) dequeueDelivery(c *change, id job.ID, outcome job.WebhookState) (int64, error) {
	var buf [64]byte
	if at, known := s.queuedWebhooks.get(id); known {
		c.dequeue(job.Deliveries, at.entry.Lane, at.entry.Order)
		c.indexKept(id, at.kept, outcome)
		if at.payload && !at.kept && !outcome.Owable() {
			s.removePayload(c, id)
		}
		return at.expiresAt, nil
	}
	now, err := s.snapshot(id)
	if err != nil {
		return 0, err
	}
	if now.Webhook.Phase() != job.WebhookPending {
		return 0, store.ErrStale
	}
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
	return now.State.ExpiresAt, nil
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
		return nil, err
	})
	if err != nil {
		return job.Entry{}, err
	}
	return job.Entry{Lane: lane, Order: order, ID: id}, nil
}
