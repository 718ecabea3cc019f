package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// removal is what has to be known of a job to remove it. Its body is not kept: many are removed together.
type removal struct {
	expiredKey
	payload bool // the body of its answer may still be there
	userID  string
	moves   int
	bytes   int // of the request's body
	hash    job.KeyHash
	holds   bool // its idempotency key: another job may have taken it since, and a redrive never had it
}

// expireSome removes jobs in one step and returns how many. One that is owed again in the meantime stays, and so does one
// that cannot be read. The caller holds expiring.
func (s *Store) expireSome(ctx context.Context, over []expiredKey) (int, error) {
	held := s.newHolding()
	c := s.newChange()
	c.release = held.release
	list, err := s.removals(ctx, held, over)
	for _, r := range list {
		err = errors.Join(err, s.remove(c, r))
	}
	if err != nil || len(list) == 0 {
		return 0, s.abandon(c, err)
	}
	_, err = s.commit(ctx, c)
	signal(s.reclaimer.wake)
	return len(list), err
}

// removals claims and reads what is to be removed, one kind of record after the other.
func (s *Store) removals(ctx context.Context, held holding, over []expiredKey) ([]*removal, error) {
	list := make([]*removal, len(over))
	for i, x := range over {
		if err := held.jobs.take(ctx, x.id); err != nil {
			return nil, err
		}
		list[i] = &removal{expiredKey: x}
	}
	list, err := s.sift(ctx, list, s.readDelivery)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b *removal) int { return bytes.Compare(a.id[:], b.id[:]) })
	if list, err = s.sift(ctx, list, s.readRequest); err != nil {
		return nil, err
	}
	for _, r := range list {
		if err := held.keys.take(ctx, r.hash); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(list, func(a, b *removal) int { return bytes.Compare(a.hash[:], b.hash[:]) })
	return s.sift(ctx, list, readHolder)
}

// sift calls read for each removal and returns those whose record is there and can be read. All look-ups share one iterator, which
// is cheapest if their keys ascend, and which shows the store as it is now: claims must be taken before.
func (s *Store) sift(ctx context.Context, list []*removal, read func(lookup, *removal) error) ([]*removal, error) {
	leave, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.db.NewIter(nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = it.Close() }() // its errors were those of single keys
	get := func(key []byte, use func(value []byte) error) error {
		if it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key) {
			if value, err := it.ValueAndErr(); err == nil && use(value) == nil {
				return nil
			}
		}
		return s.get(key, use) // which tells what is wrong
	}
	kept := list[:0]
	for _, r := range list {
		switch err := read(get, r); {
		case err == nil:
			kept = append(kept, r)
		case !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt):
			return nil, err
		}
	}
	return kept, nil
}

func (s *Store) readDelivery(get lookup, r *removal) error {
	return get(r.key(), func(value []byte) error {
		var w job.Webhook
		_, err := s.codec.decode(value, &w)
		r.payload = w.State.Owable()
		return err
	})
}

func (s *Store) readRequest(get lookup, r *removal) error {
	j, _, err := s.readJob(get, r.id)
	if errors.Is(err, store.ErrNotFound) {
		err = s.unreadable.note(r.key(), fmt.Errorf("%w: there is no such job", errMalformed))
	}
	if err == nil {
		r.userID, r.moves, r.bytes, r.hash = j.Request.UserID, j.Moves, len(j.Request.Body), j.Request.Key().Hash()
	}
	return err
}

func readHolder(get lookup, r *removal) error {
	return ignoreNotFound(get(appendKey(nil, r.hash), func(value []byte) error {
		r.holds = len(value) > idLen && job.ID(value[:idLen]) == r.id
		return nil
	}))
}

// remove adds the removal of one job to a change.
func (s *Store) remove(c *change, r *removal) error {
	var buf [64]byte
	s.reclaimer.bytes.Add(int64(r.bytes))
	c.drop(r.key())
	c.remove(appendUser(buf[:0], r.userID, r.id))
	c.remove(appendID(buf[:0], kindJob, r.id))
	c.remove(appendID(buf[:0], kindState, r.id))
	if r.holds {
		c.remove(appendKey(buf[:0], r.hash))
	}
	if s.ledger.keep {
		c.remove(appendID(buf[:0], kindFlushed, r.id))
	}
	if r.payload {
		c.remove(appendID(buf[:0], kindPayload, r.id))
	}
	if r.moves == 0 {
		return nil
	}
	s.offers.left.Store(true) // whoever handed it over here may still ask
	return s.setRecord(c, appendLeft(buf[:0], time.Now().UnixMilli()/dayMS, r.id), r.moves, 0)
}
