package pebblestore

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// expireChunk is how many jobs one batch removes.
const expireChunk = 256

// Expire is store.Upkeep.Expire. It goes on where the last call has reached its limit, because what that has removed is in the
// way until tables are merged. Only then it looks at the front, where a job stands whose delivery was settled late.
func (s *Store) Expire(ctx context.Context, now time.Time, limit int) (int, error) {
	s.expiring.Lock()
	defer s.expiring.Unlock()
	if err := s.forgetLeft(ctx, now); err != nil {
		return 0, err
	}
	resumed := s.swept != expiredKey{}
	removed, err := s.expireOnward(ctx, now, limit)
	if err != nil || !resumed {
		return removed, err
	}
	late, err := s.expireOnward(ctx, now, limit-removed)
	return removed + late, err
}

// expireOnward removes up to limit jobs behind s.swept, which it moves on, and back to the front when no more are over.
func (s *Store) expireOnward(ctx context.Context, now time.Time, limit int) (removed int, err error) {
	for removed < limit {
		over, err := s.expiredBehind(ctx, s.swept, now, min(limit-removed, expireChunk))
		if err != nil || len(over) == 0 {
			s.swept = expiredKey{}
			return removed, err
		}
		n, err := s.expireSome(ctx, over)
		if err != nil {
			return removed, err
		}
		removed, s.swept = removed+n, over[len(over)-1]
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
