package pebblestore

import (
	"bytes"
	"context"

	"github.com/aquifer-fleet/aquifer/node/store"
)

func pairKey(key []byte) []byte { return append([]byte{kindPair}, key...) }

func (c *change) setPairs(pairs []store.Pair) {
	for _, p := range pairs {
		if p.Value == nil {
			c.remove(pairKey(p.Key))
		} else {
			c.set(pairKey(p.Key), p.Value)
		}
	}
}

// WritePairs implements store.KeyValues.
func (s *Store) WritePairs(ctx context.Context, pairs []store.Pair) error {
	c := s.newChange()
	c.setPairs(pairs)
	_, err := s.commit(ctx, c)
	return err
}

// ReadPairs implements store.KeyValues.
func (s *Store) ReadPairs(ctx context.Context, from, to []byte, limit int) (pairs []store.Pair, _ error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate(pairKey(nil))
	if err != nil {
		return nil, err
	}
	it.SetBounds(pairKey(from), pairKey(to))
	for ok := it.First(); ok && len(pairs) < limit; ok = it.Next() {
		pairs = append(pairs, store.Pair{Key: bytes.Clone(it.Key()[1:]), Value: bytes.Clone(it.Value())})
	}
	return pairs, it.Close()
}
