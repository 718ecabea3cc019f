package retention

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// keptKeyBytes is about what a store needs for a store.KeptKey and its index entry.
	keptKeyBytes = 200
	// The kept keys take at most 1/maxKeysDivisor of the store's limit, which leaves failed jobs the other half of
	// the history. If no job is left to make room, they shrink, but not below 1/minKeysDivisor. Freeing that rest would
	// cost many keys for little room.
	maxKeysDivisor = 4
	minKeysDivisor = 50
)

// evict deletes jobs of the history, and keeps their idempotency keys if the store can.
func (h *History) evict(ctx context.Context, ids []job.ID) error {
	if h.Keys == nil {
		return h.Store.Delete(ctx, ids)
	}
	return h.Keys.Evict(ctx, ids)
}

// countKeys frees the kept keys whose time has ended, and counts the others. It does nothing if it has run recently.
func (h *History) countKeys(ctx context.Context) error {
	began := time.Now()
	if h.Keys == nil || began.Before(h.countKeysAt) {
		return nil
	}
	var held int64
	_, err := FreeKeys(ctx, h.Keys, func(k store.KeptKey) (free, more bool) {
		expired := k.Until <= began.UnixMilli()
		if !expired {
			held++
		}
		return expired, true
	})
	if err != nil {
		return err
	}
	h.keys = held
	h.countKeysAt = time.Now().Add(max(minCountPause, countPauseFactor*time.Since(began)))
	return nil
}

// trimKeys frees the oldest kept keys that exceed their room. lacking is the room that deleting jobs has not made.
func (h *History) trimKeys(ctx context.Context, limit, lacking int64) error {
	room := min(limit/maxKeysDivisor, max(h.keys*keptKeyBytes-lacking, limit/minKeysDivisor))
	surplus := h.keys - room/keptKeyBytes
	if h.Keys == nil || surplus <= 0 {
		return nil
	}
	h.keys -= surplus
	freed, err := FreeKeys(ctx, h.Keys, func(store.KeptKey) (free, more bool) {
		surplus--
		return true, surplus > 0
	})
	if _, ok := h.keysLog.Allow(time.Hour); ok {
		h.Logger.Warn("freed the oldest idempotency keys early for room; raise AQUIFER_DB_MAX_BYTES to keep them",
			"keys", freed)
	}
	return err
}

// FreeKeys calls decide for each kept key, oldest first, while it asks for more. It returns how many keys it has freed.
func FreeKeys(ctx context.Context, s store.KeyKeeper, decide func(store.KeptKey) (free, more bool)) (int, error) {
	var ids []job.ID
	total := 0
	flush := func() error {
		if len(ids) == 0 {
			return nil
		}
		freed, err := s.FreeKeys(ctx, ids, func(store.KeptKey) bool { return true })
		total, ids = total+len(freed), ids[:0]
		return err
	}
	for k, err := range s.KeptKeys(ctx) {
		if err == nil && len(ids) == deleteBatch {
			err = flush()
		}
		if err != nil {
			return total, err
		}
		free, more := decide(k)
		if free {
			ids = append(ids, k.ID)
		}
		if !more {
			break
		}
	}
	err := flush()
	return total, err
}
