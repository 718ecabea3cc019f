package knownhosts

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	storeKey     = "known hosts"
	saveInterval = 10 * time.Second
)

// Load adds the hosts that an earlier process has stored.
func (s *Set) Load(ctx context.Context, records store.KeyValues) error {
	pairs, err := records.ReadPairs(ctx, []byte(storeKey), []byte(storeKey+"\x00"), 1)
	for _, pair := range pairs {
		var stored days
		_ = cbor.Unmarshal(pair.Value, &stored) // an unreadable value adds nothing
		s.merge(stored)
	}
	return err
}

// KeepSaved stores the changes until ctx ends, and once more then.
func (s *Set) KeepSaved(ctx context.Context, records store.KeyValues) {
	var saved int64
	for running := true; running; {
		running = ctxtime.Sleep(ctx, saveInterval)
		if changed, _ := s.since(saved); len(changed) == 0 {
			continue
		}
		all, version := s.since(0)
		value, _ := cbor.Marshal(all) // a map of numbers can be encoded
		if records.WritePairs(context.WithoutCancel(ctx), []store.Pair{{Key: []byte(storeKey), Value: value}}) == nil {
			saved = version
		}
	}
}
