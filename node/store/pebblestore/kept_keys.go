package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// An evicted job keeps its entry in the index of idempotency keys, so the key filter covers it, and a later job takes
// the key by overwriting that entry. A lookup reads the kept key only after it has missed the job.

var (
	_ store.KeyKeeper = (*Store)(nil)
	_ store.KeyMover  = (*Store)(nil)
)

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

// KeptKey implements store.KeyMover.
func (s *Store) KeptKey(ctx context.Context, id job.ID) (store.KeptKey, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return store.KeptKey{}, err
	}
	defer leave()
	return s.keptKey(id)
}

// ImportKeys implements store.KeyMover.
func (s *Store) ImportKeys(ctx context.Context, keys []store.KeptKey) error {
	latest := make(map[job.KeyHash]store.KeptKey)
	for _, k := range keys {
		if other := latest[k.Key]; bytes.Compare(k.ID[:], other.ID[:]) > 0 {
			latest[k.Key] = k
		}
	}
	var ids []job.ID
	for _, k := range latest {
		ids = append(ids, k.ID)
	}
	return s.transitionMany(ctx, ids, slices.Collect(maps.Keys(latest)), func(c *change) (func(), error) {
		for _, k := range latest {
			if err := s.importKey(ctx, c, k); err != nil {
				return nil, err
			}
		}
		return func() {}, nil
	})
}

func (s *Store) importKey(ctx context.Context, c *change, k store.KeptKey) error {
	entry, err := s.holder(ctx, k.Key)
	if entry.held || errors.Is(err, store.ErrCorrupt) {
		return nil
	}
	if ignoreNotFound(err) != nil {
		return err
	}
	if _, _, err := s.getJob(k.ID); !errors.Is(err, store.ErrNotFound) {
		return nil // the job is here, even if it is unreadable
	}
	c.set(appendKey(nil, k.Key), slices.Concat(k.ID[:], k.Payload[:]))
	c.keys = append(c.keys, k.Key)
	return s.setRecord(c, appendID(nil, kindKeptKey, k.ID), &k, 0)
}
