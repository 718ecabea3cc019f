package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// resultKinds are the kinds of key whose values hold results.
const resultKinds = string(kindParts) + string(kindPayload) + string(kindState)

// indexKept adds a payload to the index of those that are kept for readers, if kept is set.
func (c *change) indexKept(id job.ID, kept bool, webhook job.WebhookState) {
	if !kept {
		return
	}
	var delivered []byte
	if webhook == job.WebhookDelivered {
		delivered = []byte{1}
	}
	c.set(appendID(nil, kindKept, id), delivered)
}

// findKept marks the removals of jobs that have a kept payload.
func (s *Store) findKept(ctx context.Context, list []*removal) error {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	it, err := s.iterate([]byte{kindKept})
	if err != nil {
		return err
	}
	var buf [1 + idLen]byte
	for _, r := range list {
		key := appendID(buf[:0], kindKept, r.id)
		if !it.SeekGE(key) {
			break
		}
		r.payload = r.payload || bytes.Equal(it.Key(), key)
	}
	return it.Close()
}

// keptPayloads iterates over the jobs that have a kept payload, oldest first. It yields the zero ID for a job that it
// skips.
func (s *Store) keptPayloads(ctx context.Context, onlyDelivered bool) iter.Seq2[job.ID, error] {
	return scan(ctx, s, func(key, delivered []byte) (job.ID, error) {
		if !s.validKey(key) || onlyDelivered && len(delivered) == 0 {
			return job.ID{}, nil
		}
		return keyID(key), nil
	}, []byte{kindKept})
}

// removeKept deletes kept payloads until wanted has returned sizes that add up to limit, and returns their number.
// wanted runs under the job's lock, and returns store.ErrStale for a payload that must stay.
func (s *Store) removeKept(
	ctx context.Context, ids iter.Seq2[job.ID, error], limit int64, wanted func(job.ID) (int64, error),
) (removed int, _ error) {
	for id, err := range ids {
		if err != nil || limit <= 0 {
			return removed, err
		}
		if id.IsZero() {
			continue
		}
		var size int64
		_, err = s.transition(ctx, id, func(c *change) (_ func(job.Order), err error) {
			if size, err = wanted(id); err == nil {
				s.removePayload(c, id)
			}
			return nil, err
		})
		if err == nil {
			removed++
			limit -= size
		} else if !store.MovedOn(err) {
			return removed, err
		}
	}
	return removed, nil
}

// removeOrphans deletes the payloads that v0.12.0 has left behind when it deleted their jobs, after a rollback.
func (s *Store) removeOrphans(ctx context.Context) error {
	_, err := s.removeKept(ctx, s.keptPayloads(ctx, false), 1, func(id job.ID) (int64, error) {
		return 0, ignoreNotFound(s.get(appendID(nil, kindJob, id), func([]byte) error { return store.ErrStale }))
	})
	return err
}

// CutResults implements store.ResultKeeper.
func (s *Store) CutResults(ctx context.Context, bytes int64) (int, error) {
	cut, err := s.removeKept(ctx, s.keptPayloads(ctx, true), bytes, func(id job.ID) (int64, error) {
		state, webhook, err := s.readState(id)
		if err != nil || webhook.State != job.WebhookDelivered || state.Result == nil { // a redelivery may be pending
			return 0, errors.Join(err, store.ErrStale)
		}
		return state.Result.Length, nil
	})
	if err == nil && !s.volume.writesBlocked() && !s.reclaimer.compacted.Swap(true) {
		if err = s.compactResults(ctx); err != nil {
			s.reclaimer.compacted.Store(false)
		}
	}
	return cut, err
}

// compactResults frees the space of deleted results. It may use the space that other compactions must leave free.
func (s *Store) compactResults(ctx context.Context) error {
	ctx, cancel := s.untilClosing(ctx)
	defer cancel()
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	s.volume.makingRoom.Store(true)
	defer s.volume.makingRoom.Store(false)
	for _, kind := range []byte(resultKinds) {
		if err := s.db.Compact(ctx, []byte{kind}, []byte{kind + 1}, true); err != nil {
			return err
		}
	}
	return nil
}

// ResultBytes implements store.ResultKeeper.
func (s *Store) ResultBytes(ctx context.Context) (total int64, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return 0, err
	}
	defer leave()
	for _, kind := range []byte(resultKinds) {
		size, err := s.db.EstimateDiskUsage([]byte{kind}, []byte{kind + 1})
		if err != nil {
			return 0, err
		}
		total += int64(size)
	}
	return total, nil
}
