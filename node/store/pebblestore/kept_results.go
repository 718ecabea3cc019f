package pebblestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The kinds of key whose values hold payloads, and results of any size.
const (
	payloadKinds = string(kindParts) + string(kindPayload)
	resultKinds  = payloadKinds + string(kindState)
)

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

// CutResults implements store.ResultKeeper. A compaction needs free space for the results that it keeps. While it lacks
// that space, CutResults therefore cuts more than bytes.
func (s *Store) CutResults(ctx context.Context, bytes int64) (total int, _ error) {
	for ; ; bytes *= 2 {
		cut, last, err := s.cutDelivered(ctx, bytes)
		total += cut
		if err != nil || s.volume.writesBlocked() {
			return total, err
		}
		if cut > 0 {
			s.volume.compactions.ShortenPause(tablePause)
			err = s.compactJobs(ctx, payloadKinds, nil, last[:])
		} else if !s.reclaimer.compacted.Swap(true) {
			if err = s.compactJobs(ctx, resultKinds, nil, nil); err != nil {
				s.reclaimer.compacted.Store(false)
			}
		}
		if !isFull(err) {
			return total, err
		}
		if cut == 0 {
			return total, nil // Pebble has logged the error
		}
	}
}

// cutDelivered deletes the oldest delivered payloads, of about the given size. It returns their number and the last job.
func (s *Store) cutDelivered(ctx context.Context, bytes int64) (cut int, last job.ID, err error) {
	cut, err = s.removeKept(ctx, s.keptPayloads(ctx, true), bytes, func(id job.ID) (int64, error) {
		state, webhook, err := s.readState(id)
		if err != nil || webhook.State != job.WebhookDelivered || state.Result == nil { // a redelivery may be pending
			return 0, errors.Join(err, store.ErrStale)
		}
		last = id
		return state.Result.Length, nil
	})
	return cut, last, err
}

// compactJobs frees the space of deleted keys, from the job firstID to lastID. Either may be nil. It may use the space that
// other compactions must leave free. It fails as soon as any compaction lacks space, because Pebble would retry an
// automatic one forever before it starts this one.
func (s *Store) compactJobs(ctx context.Context, kinds string, firstID, lastID []byte) error {
	ctx, cancel := s.untilClosing(ctx)
	defer cancel()
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s.volume.makingRoom.Store(&abort)
	defer s.volume.makingRoom.Store(nil)
	for _, kind := range []byte(kinds) {
		if err := s.db.Compact(ctx, append([]byte{kind}, firstID...), prefixEnd(append([]byte{kind}, lastID...)), true); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// ResultBytes implements store.ResultKeeper.
func (s *Store) ResultBytes(ctx context.Context) (int64, error) {
	return s.diskBytes(ctx, resultKinds, nil, nil)
}

// diskBytes estimates the size of the tables that compactJobs would rewrite.
func (s *Store) diskBytes(ctx context.Context, kinds string, firstID, lastID []byte) (total int64, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return 0, err
	}
	defer leave()
	for _, kind := range []byte(kinds) {
		size, err := s.db.EstimateDiskUsage(append([]byte{kind}, firstID...), prefixEnd(append([]byte{kind}, lastID...)))
		if err != nil {
			return 0, err
		}
		total += int64(size)
	}
	return total, nil
}
