package retention

import (
	"context"
	"encoding/binary"
	"iter"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// onlyKeys is a store that has kept keys and no jobs.
type onlyKeys struct {
	store.Indexer
	store.KeyKeeper
	keys []store.KeptKey
}

func (*onlyKeys) Digests(context.Context) iter.Seq2[store.Digest, error] {
	return func(func(store.Digest, error) bool) {}
}

func (*onlyKeys) Evict(context.Context, []job.ID) error { return nil }

func (s *onlyKeys) KeptKeys(context.Context) iter.Seq2[store.KeptKey, error] {
	return func(yield func(store.KeptKey, error) bool) {
		for _, k := range slices.Clone(s.keys) {
			if !yield(k, nil) {
				return
			}
		}
	}
}

func (s *onlyKeys) FreeKeys(_ context.Context, ids []job.ID, _ func(store.KeptKey) bool) ([]job.ID, error) {
	s.keys = slices.DeleteFunc(s.keys, func(k store.KeptKey) bool { return slices.Contains(ids, k.ID) })
	return ids, nil
}

func TestKeptKeysCountAsHistoryAndTheOldestMakeRoom(t *testing.T) {
	for name, c := range map[string]struct{ limit, lacking, left int64 }{
		"only expired keys go while there is room": {limit: 4000, left: 900},
		"they take a quarter of the limit":         {limit: 2000, left: 500},
		"they give up what is lacking":             {limit: 4000, lacking: 100, left: 600},
		"a full store keeps a few":                 {limit: 4000, lacking: 4000, left: 80},
	} {
		s := new(onlyKeys)
		for i := range uint64(1000) {
			k := store.KeptKey{Tenant: i}
			binary.BigEndian.PutUint64(k.ID[:], i)
			if i >= 100 {
				k.Until = time.Now().Add(time.Hour).UnixMilli()
			}
			s.keys = append(s.keys, k)
		}
		h := History{Store: s, Keys: s, Logger: slog.New(slog.DiscardHandler)}
		if _, err := h.Trim(t.Context(), c.limit*keptKeyBytes, c.lacking*keptKeyBytes); err != nil {
			t.Fatal(err)
		}
		if int64(len(s.keys)) != c.left || int64(s.keys[0].Tenant) != 1000-c.left || h.Bytes() != c.left*keptKeyBytes {
			t.Errorf("%s: %d keys from number %d take %d bytes", name, len(s.keys), s.keys[0].Tenant, h.Bytes())
		}
	}
}
