package pebblestore

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// An evicted job keeps its entry in the index of idempotency keys, so the key filter covers it, and a later job takes
// the key by overwriting that entry. A lookup reads the kept key only after it has missed the job.

var _ store.KeyKeeper = (*Store)(nil)

// Evict implements store.KeyKeeper.
func (s *Store) Evict(ctx context.Context, ids []job.ID) error { return s.deleteEarly(ctx, ids, true) }

func (s *Store) keptKey(id job.ID) (store.KeptKey, error) {
	k := store.KeptKey{ID: id}
	_, err := s.getRecord(kindKeptKey, id, &k)
	return k, err
}

// keptEntry returns the entry of an idempotency key that maps to a job which is not in the store.
func (s *Store) keptEntry(id job.ID) (keyEntry, error) {
	if id.IsZero() { // the key has no entry
		return keyEntry{}, nil
	}
	k, err := s.keptKey(id)
	if err != nil || k.Until <= time.Now().UnixMilli() {
		return keyEntry{}, ignoreNotFound(err)
	}
	return keyEntry{Holder: k.Holder(), held: true}, nil
}

// KeptKeys implements store.KeyKeeper.
func (s *Store) KeptKeys(ctx context.Context) iter.Seq2[store.KeptKey, error] {
	return scan(ctx, s, func(key, value []byte) (k store.KeptKey, _ error) {
		if _, err := s.codec.decode(value, &k); err != nil || !wellFormed(key) {
			return k, s.corrupt.report(key, errMalformed)
		}
		k.ID = keyID(key)
		return k, nil
	}, []byte{kindKeptKey})
}

// FreeKeys implements store.KeyKeeper.
func (s *Store) FreeKeys(ctx context.Context, ids []job.ID, match func(store.KeptKey) bool) ([]job.ID, error) {
	freed, hashes, err := s.matchKeptKeys(ctx, ids, match)
	if err != nil || len(freed) == 0 {
		return nil, err
	}
	err = s.transitionMany(ctx, freed, hashes, func(c *change) (func(), error) {
		for i, id := range freed {
			c.remove(appendID(nil, kindKeptKey, id))
			r := removal{expiryEntry: expiryEntry{id: id}, hash: hashes[i]}
			if err := readHolder(s.get, &r); err != nil && !store.MovedOn(err) {
				return nil, err
			}
			_, _, err := s.getJob(id) // a peer may have sent its copy of the job since the eviction
			if r.ownsKey && errors.Is(err, store.ErrNotFound) {
				c.remove(appendKey(nil, r.hash))
			}
		}
		return func() {}, nil
	})
	if err != nil {
		return nil, err
	}
	return freed, nil
}

// matchKeptKeys returns the IDs and the hashes of the kept keys that FreeKeys deletes.
func (s *Store) matchKeptKeys(
	ctx context.Context, ids []job.ID, match func(store.KeptKey) bool,
) (found []job.ID, hashes []job.KeyHash, _ error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer leave()
	for _, id := range ids {
		k, err := s.keptKey(id)
		if err != nil && !store.MovedOn(err) {
			return nil, nil, err
		}
		if err == nil && match(k) {
			found, hashes = append(found, id), append(hashes, k.Key)
		}
	}
	return found, hashes, nil
}
