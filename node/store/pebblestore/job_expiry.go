package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// expireChunk is how many jobs one batch removes.
	expireChunk = 256
	// tombstoneChunk is how many handoff tombstones one call of Expire deletes.
	tombstoneChunk = 1000
)

// expiryCursor is where Expire resumes after a call that reached its limit. Starting from the beginning would scan the deleted
// keys, which remain until a compaction. The zero cursor is the beginning.
type expiryCursor struct {
	expired   expiryEntry // the last expiry entry that was processed
	tombstone []byte      // the first tombstone key that was not processed
}

// Expire deletes expired jobs. It implements store.Upkeep. A job whose webhook delivery ended late may sort before the cursor.
// Such a job is deleted by the first call that finds fewer than limit jobs after the cursor.
func (s *Store) Expire(ctx context.Context, now time.Time, limit int) (removed int, err error) {
	s.multiLockMu.Lock()
	defer s.multiLockMu.Unlock()
	defer func() {
		if removed < limit {
			s.cursor = expiryCursor{}
		}
	}()
	if err := s.expireTombstones(ctx, now); err != nil {
		return 0, err
	}
	resumed := s.cursor.expired != expiryEntry{}
	removed, err = s.expireFromCursor(ctx, now, limit)
	if err != nil || removed == limit || !resumed {
		return removed, err
	}
	s.cursor.expired = expiryEntry{}
	late, err := s.expireFromCursor(ctx, now, limit-removed)
	return removed + late, err
}

// expireFromCursor deletes up to limit expired jobs after the cursor and advances the cursor.
func (s *Store) expireFromCursor(ctx context.Context, now time.Time, limit int) (removed int, err error) {
	for removed < limit {
		expired, err := s.expiredAfter(ctx, s.cursor.expired, now, min(limit-removed, expireChunk))
		if err != nil || len(expired) == 0 {
			return removed, err
		}
		n, err := s.deleteJobs(ctx, expired, false)
		if err != nil {
			return removed, err
		}
		removed, s.cursor.expired = removed+n, expired[len(expired)-1]
	}
	return removed, nil
}

// expiryEntry is an entry of the expiry index. The zero value sorts before all entries.
type expiryEntry struct {
	ms int64
	id job.ID
}

func (x expiryEntry) key() []byte { return appendTimed(nil, kindExpiry, x.ms, x.id) }

// expiredAfter returns up to limit entries of the expiry index that follow last and have expired at now.
func (s *Store) expiredAfter(ctx context.Context, last expiryEntry, now time.Time, limit int) (list []expiryEntry, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate([]byte{kindExpiry})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.SeekGE(append(last.key(), 0)); ok && len(list) < limit; ok = it.Next() {
		if !s.validKey(it.Key()) || s.corrupt.hasJob(keyID(it.Key())) {
			continue
		}
		x := expiryEntry{ms: keyMS(it.Key()), id: keyID(it.Key())}
		if x.ms > now.UnixMilli() {
			break
		}
		list = append(list, x)
	}
	return list, it.Error()
}

// expireTombstones deletes up to tombstoneChunk handoff tombstones that are older than store.LeftFor.
func (s *Store) expireTombstones(ctx context.Context, now time.Time) error {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	end := appendDay(nil, now.UnixMilli()/dayMS-tombstoneDays)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{kindTombstone}, UpperBound: end})
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	c := s.newChange()
	for ok := it.SeekGE(s.cursor.tombstone); ok && len(c.ops) < tombstoneChunk; ok = it.Next() {
		if s.validKey(it.Key()) {
			c.remove(it.Key())
		}
	}
	s.cursor.tombstone = end
	if it.Valid() {
		s.cursor.tombstone = bytes.Clone(it.Key())
	}
	if err := it.Error(); err != nil || len(c.ops) == 0 {
		return s.abort(c, err)
	}
	_, err = s.commit(ctx, c)
	return err
}
