package pebblestore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Get returns a snapshot of a job. It implements store.Jobs.
func (s *Store) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return job.Snapshot{}, err
	}
	defer leave()
	return s.snapshot(id)
}

// snapshot reads the open attempt, then the state, then the job record. This order makes the result consistent without a lock. An
// attempt is removed from memory only after its outcome is stored, so the state includes an attempt that has just closed. If the
// job record still exists, the job had not been deleted when its state was read.
func (s *Store) snapshot(id job.ID) (job.Snapshot, error) {
	open, _ := s.attempts.get(id)
	if open.unwritten != nil {
		return job.Snapshot{Job: open.unwritten, State: open.applyTo(job.State{})}, nil
	}
	state, webhook, err := s.readState(id)
	if err != nil {
		return job.Snapshot{}, err
	}
	j, accepted, err := s.getJob(id)
	if err != nil {
		return job.Snapshot{}, err
	}
	if state.Order == 0 && state.DueAt == 0 && !state.Phase().Ended() {
		state.Order = accepted
	}
	if open.Number > state.Tried && !state.Phase().Ended() {
		state = open.applyTo(state)
	}
	return job.Snapshot{Job: j, State: state, Webhook: webhook}, nil
}

// readState reads a job's state and webhook delivery. It returns store.ErrNotFound if the job has expired. It reads the state
// first: an ended state is final except for its expiry, so the delivery that is read next is consistent with it. Without a state
// record it returns the zero state, even if the job does not exist.
func (s *Store) readState(id job.ID) (state job.State, webhook job.Webhook, err error) {
	order, err := s.getRecord(kindState, id, &state)
	if errors.Is(err, store.ErrNotFound) {
		return job.State{}, job.Webhook{}, nil
	}
	if err != nil || !state.Phase().Ended() {
		state.Order = order
		return state, job.Webhook{}, err
	}
	webhook, err = s.readWebhook(id, state, order)
	if webhook.State == job.WebhookPending && s.expiryChanged(id, state.ExpiresAt) {
		return s.readState(id) // a concurrent Settle has stored the delivery under the new expiry
	}
	if err == nil && webhook.State != job.WebhookPending && state.ExpiresAt <= time.Now().UnixMilli() {
		return state, webhook, store.ErrNotFound
	}
	return state, webhook, err
}

// expiryChanged reports whether a job's expiry has been extended since the caller read it.
func (s *Store) expiryChanged(id job.ID, expiresAt int64) bool {
	if !s.extended.Load() {
		return false
	}
	var now stateSummary
	_, err := s.getRecord(kindState, id, &now)
	return err == nil && now.ExpiresAt > expiresAt
}

// readWebhook reads the webhook delivery of an ended job. first is the sequence number to use if the delivery was never attempted.
// It looks for the pending record first, because that record is deleted only when the final record is written. If neither exists,
// it looks for the pending record again, because a concurrent Owe may have queued a redelivery.
func (s *Store) readWebhook(id job.ID, ended job.State, first job.Order) (w job.Webhook, err error) {
	var keys [2][64]byte
	unsettled := appendID(keys[0][:0], kindWebhook, id)
	settled := appendTimed(keys[1][:0], kindExpiry, ended.ExpiresAt, id)
	var order job.Order
	for _, key := range [][]byte{unsettled, settled, unsettled} {
		err = s.get(key, func(value []byte) (err error) {
			order, err = s.codec.decode(value, &w)
			return err
		})
		if !errors.Is(err, store.ErrNotFound) {
			break
		}
	}
	if errors.Is(err, store.ErrNotFound) {
		// The delivery is pending and was never attempted. Finish writes no record for this case.
		return job.Webhook{State: job.WebhookPending, Order: first}, nil
	}
	w.Order = order
	return w, err
}

func (s *Store) getJob(id job.ID) (*job.Job, job.Order, error) { return s.readJob(s.get, id) }

func (s *Store) readJob(get lookup, id job.ID) (_ *job.Job, order job.Order, err error) {
	j := new(job.Job)
	err = get(appendID(nil, kindJob, id), func(value []byte) (err error) {
		if order, err = s.codec.decode(value, j); err == nil && j.ID != id {
			err = fmt.Errorf("%w: record belongs to job %s", errMalformed, j.ID)
		}
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	return j, order, nil
}

// getRecord decodes one record into v and returns its sequence number. It returns store.ErrNotFound if the record does not exist.
func (s *Store) getRecord(kind byte, id job.ID, v any) (order job.Order, err error) {
	var buf [1 + idLen]byte
	err = s.get(appendID(buf[:0], kind, id), func(value []byte) (err error) {
		order, err = s.codec.decode(value, v)
		return err
	})
	return order, err
}

// lookup is Store.get or a replacement for it. It may call use a second time if the first call fails.
type lookup func(key []byte, use func(value []byte) error) error

// get calls use with the value of key, which is valid until use returns. It returns store.ErrCorrupt if the
// value cannot be read, or use finds it malformed.
func (s *Store) get(key []byte, use func(value []byte) error) error {
	value, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return store.ErrNotFound
	}
	if err == nil {
		err = errors.Join(use(value), closer.Close())
	}
	if pebble.IsCorruptionError(err) || errors.Is(err, errMalformed) {
		return s.corrupt.report(key, err)
	}
	return err
}

// Payload returns the full response body of a job. It implements store.Jobs.
func (s *Store) Payload(ctx context.Context, id job.ID) (body []byte, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	body, err = s.readPayload(id)
	if !errors.Is(err, store.ErrNotFound) {
		return body, err
	}
	snapshot, err := s.snapshot(id)
	if err != nil || snapshot.State.Result == nil {
		return nil, err
	}
	return snapshot.State.Result.Body, nil
}
