package sqlitestore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// transition loads a job, lets change edit it, and saves it, all in one transaction. It returns the job's new queue entry.
func (s *Store) transition(ctx context.Context, id job.ID, change func(*database, *record) error) (job.Entry, error) {
	return write(ctx, s, false, func(db *database) (job.Entry, error) {
		r, err := db.load(id)
		if err != nil {
			return job.Entry{}, err
		}
		if r.peer != "" {
			return job.Entry{}, store.ErrStale
		}
		if err := change(db, r); err != nil {
			return job.Entry{}, err
		}
		return r.position().entry, db.save(r)
	})
}

// staleIfMissing converts store.ErrNotFound to store.ErrStale, for transitions that refer to a queue entry or an open attempt.
func staleIfMissing(err error) error {
	if errors.Is(err, store.ErrNotFound) {
		return store.ErrStale
	}
	return err
}

// Begin records the start of an attempt. It implements store.Transitions.
func (s *Store) Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error {
	_, err := s.transition(ctx, e.ID, func(db *database, r *record) error {
		if r.Open != nil || !r.queuedAt(job.Calls, e) {
			return store.ErrStale
		}
		r.Open = db.newAttempt(openattempt.New(next, startedAt))
		return nil
	})
	return staleIfMissing(err)
}

// Join undoes the start of an open attempt. It implements store.Transitions.
func (s *Store) Join(ctx context.Context, id job.ID) error {
	_, err := s.transition(ctx, id, func(_ *database, r *record) error {
		if r.Open == nil {
			return store.ErrStale
		}
		r.Open = nil
		return nil
	})
	return staleIfMissing(err)
}

// Retry closes the open attempt and schedules a retry. It implements store.Transitions.
func (s *Store) Retry(ctx context.Context, e job.Entry, next job.State) error {
	_, err := s.transition(ctx, e.ID, func(_ *database, r *record) error {
		if r.Open == nil || r.Open.Number != next.Tried {
			return store.ErrStale
		}
		r.State, r.Open = next, nil
		r.State.Order = 0
		return nil
	})
	return staleIfMissing(err)
}

// Finish ends a job and queues its webhook delivery. It implements store.Transitions.
func (s *Store) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	ledgered := s.options.Ledger && f.Job.InLedger(f.Next)
	e, err := s.transition(ctx, f.Job.ID, func(db *database, r *record) error {
		if r.State.Phase().Ended() || f.Next.Tried != r.tried() {
			return store.ErrStale
		}
		r.State, r.Open = f.Next, nil
		r.State.Order, r.State.DueAt = 0, 0
		if f.ReplaceJob {
			r.job = f.Job
			if err := db.create(r, true); err != nil {
				return err
			}
		}
		if err := db.setPairs(f.Pairs); err != nil {
			return err
		}
		if err := db.indexOrdered(r.job, false); err != nil {
			return err
		}
		if ledgered {
			if err := db.appendLedgerEntry(r); err != nil {
				return err
			}
		}
		if !r.job.HasWebhook() && !r.State.Result.KeptWhole() {
			return nil
		}
		if err := db.setPayload(r.job.ID, f.Payload); err != nil || !r.job.HasWebhook() {
			return err
		}
		r.Webhook = job.Webhook{State: job.WebhookPending}
		return db.enqueue(r)
	})
	if err == nil && ledgered {
		s.ledgered.Add(1)
	}
	durable := f.Job.OrderSync || f.Job.Request.Ordered() && s.syncMode()
	if err == nil && durable {
		err = s.Sync(ctx)
	}
	return e, err
}

// Record rewrites a job's state without moving the job. It implements store.Transitions.
func (s *Store) Record(ctx context.Context, id job.ID, next job.State) error {
	_, err := s.transition(ctx, id, func(_ *database, r *record) error {
		if r.State.Phase() != next.Phase() || r.tried() != next.Tried {
			return store.ErrStale
		}
		if r.Open != nil && next.Recorded(r.Open.Number) {
			r.Open = nil
		}
		next.Order, next.DueAt = r.State.Order, r.State.DueAt
		next.RedrivenAs = cmp.Or(next.RedrivenAs, r.State.RedrivenAs)
		r.State = next.WithRetentionOf(r.State)
		return nil
	})
	return err
}

// Postpone schedules a retry of a webhook delivery. It implements store.Transitions.
func (s *Store) Postpone(ctx context.Context, e job.Entry, next job.Webhook) error {
	_, err := s.transition(ctx, e.ID, func(_ *database, r *record) error {
		if !r.queuedAt(job.Deliveries, e) {
			return store.ErrStale
		}
		r.Webhook = next
		r.Webhook.Order = 0
		return nil
	})
	return staleIfMissing(err)
}

// Settle gives a webhook delivery its final state. It implements store.Transitions.
func (s *Store) Settle(ctx context.Context, id job.ID, next job.Webhook) error {
	_, err := s.transition(ctx, id, func(db *database, r *record) error {
		if r.Webhook.State != job.WebhookPending {
			return store.ErrStale
		}
		r.Webhook = next
		r.Webhook.Order, r.Webhook.DueAt = 0, 0
		if !next.State.Owable() && !r.State.Result.KeptWhole() {
			return db.setPayload(id, nil)
		}
		if ttl := s.options.FailedTTL; ttl > 0 && next.State.Owable() {
			r.Webhook.FailedAt = time.Now().UnixMilli()
			r.State = s.options.History.AfterFailedWebhook(r.job, r.State, r.Webhook.FailedAt, ttl)
		}
		return nil
	})
	return err
}

// Owe queues a redelivery of a webhook. It implements store.Transitions.
func (s *Store) Owe(ctx context.Context, id job.ID) (job.Entry, error) {
	e, err := s.transition(ctx, id, func(db *database, r *record) error {
		if !r.Webhook.State.Settled() {
			return store.ErrStale
		}
		r.State = keyclaim.BeforeRedelivery(r.snapshot())
		r.Webhook = job.Webhook{State: job.WebhookPending}
		return db.enqueue(r)
	})
	if err == nil && s.syncMode() {
		err = s.Sync(ctx)
	}
	return e, err
}
