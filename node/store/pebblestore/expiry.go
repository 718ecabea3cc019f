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
	// forgetChunk is how many jobs that have left are forgotten at a time.
	forgetChunk = 1000
)

// sweepCursor is where Expire goes on after a call that has reached its limit, because what that has removed is in the way
// until tables are merged. The zero cursor stands at the front.
type sweepCursor struct {
	expired expiredKey // the last that is done
	left    []byte     // the first key of kindLeft that is not
}

// Expire is store.Upkeep.Expire. A job whose delivery was settled late may stand in front of the cursor: it goes with the
// first call that finds less than its limit behind it.
func (s *Store) Expire(ctx context.Context, now time.Time, limit int) (removed int, err error) {
	s.expiring.Lock()
	defer s.expiring.Unlock()
	defer func() {
		if removed < limit {
			s.swept = sweepCursor{}
		}
	}()
	if err := s.forgetLeft(ctx, now); err != nil {
		return 0, err
	}
	resumed := s.swept.expired != expiredKey{}
	removed, err = s.expireOnward(ctx, now, limit)
	if err != nil || removed == limit || !resumed {
		return removed, err
	}
	s.swept.expired = expiredKey{}
	late, err := s.expireOnward(ctx, now, limit-removed)
	return removed + late, err
}

// expireOnward removes up to limit jobs behind s.swept.expired, which it moves on.
func (s *Store) expireOnward(ctx context.Context, now time.Time, limit int) (removed int, err error) {
	for removed < limit {
		over, err := s.expiredBehind(ctx, s.swept.expired, now, min(limit-removed, expireChunk))
		if err != nil || len(over) == 0 {
			return removed, err
		}
		n, err := s.expireSome(ctx, over)
		if err != nil {
			return removed, err
		}
		removed, s.swept.expired = removed+n, over[len(over)-1]
	}
	return removed, nil
}

// expiredKey is an entry of the expiry index. The zero one stands before all.
type expiredKey struct {
	ms int64
	id job.ID
}

func (x expiredKey) key() []byte { return appendTimed(nil, kindExpiry, x.ms, x.id) }

// expiredBehind returns the first entries of the expiry index behind last that are over.
func (s *Store) expiredBehind(ctx context.Context, last expiredKey, now time.Time, limit int) (list []expiredKey, err error) {
	leave, err := s.read(ctx)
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
		if !s.readable(it.Key()) || s.unreadable.stops(keyID(it.Key())) {
			continue
		}
		x := expiredKey{ms: keyMS(it.Key()), id: keyID(it.Key())}
		if x.ms > now.UnixMilli() {
			break
		}
		list = append(list, x)
	}
	return list, it.Error()
}

// forgetLeft stops remembering some of the jobs that left long ago.
func (s *Store) forgetLeft(ctx context.Context, now time.Time) error {
	leave, err := s.read(ctx)
	if err != nil {
		return err
	}
	defer leave()
	end := appendDay(nil, now.UnixMilli()/dayMS-leftDays)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{kindLeft}, UpperBound: end})
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	c := s.newChange()
	for ok := it.SeekGE(s.swept.left); ok && len(c.ops) < forgetChunk; ok = it.Next() {
		if s.readable(it.Key()) {
			c.remove(it.Key())
		}
	}
	s.swept.left = end
	if it.Valid() {
		s.swept.left = bytes.Clone(it.Key())
	}
	if err := it.Error(); err != nil || len(c.ops) == 0 {
		return s.abandon(c, err)
	}
	_, err = s.commit(ctx, c)
	return err
}
