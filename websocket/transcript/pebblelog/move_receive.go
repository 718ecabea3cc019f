package pebblelog

import (
	"context"
	"errors"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Accept implements transcriptmove.Store.
func (m mover) Accept(ctx context.Context, parts []transcriptmove.Part, room bool) ([]bool, error) {
	defer m.store.awaitCopy(ctx) // the sender deletes its copy next
	return callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (stored []bool, err error) {
		stored = make([]bool, len(parts))
		for i, part := range parts {
			if stored[i], err = t.accept(part, room, m.store.inUse(part.Key)); err != nil {
				break
			}
		}
		return stored, err
	})
}

// Drop implements transcriptmove.Store.
func (m mover) Drop(ctx context.Context, key transcript.Key, copied protocol.Cursor) (bool, error) {
	return callKey(ctx, m.store, sessionKey(key), func(t *txn, s sessionKey) (bool, error) {
		h, err := t.headOf(key)
		if err != nil || !h.isWritable(t.now) || m.store.inUse(key) || copied != h.bounds().At(h.Newest) {
			return false, err
		}
		return true, t.leave(s, h)
	})
}

// Retire implements transcriptmove.Store.
func (m mover) Retire(ctx context.Context, key transcript.Key, branch uint64, copied protocol.Cursor) (bool, error) {
	return callKey(ctx, m.store, sessionKey(key), func(t *txn, s sessionKey) (bool, error) {
		h, err := t.headOf(key)
		if err != nil || h.Expires == 0 || t.versionOf(h).Branch() != branch || copied != h.bounds().At(h.Newest) {
			return false, err
		}
		m.store.notify(key, new(transcript.Batch))
		return true, t.leave(s, h)
	})
}

// accept stores one part. All parts of one version come from the same records, so a repeated one does no harm.
func (t *txn) accept(part transcriptmove.Part, room, inUse bool) (stored bool, _ error) {
	old, err := t.headOf(part.Key)
	s, sameEpoch := sessionKey(part.Key), old.Epoch == part.Epoch
	continues := sameEpoch && old.Move.Count == part.Moves && old.Move.Arriving
	exists, branch := old.Expires > milliseconds(t.now), t.versionOf(old).Branch()
	switch {
	case err != nil:
		return false, err
	case exists && (!sameEpoch || part.Branch() != branch): // either may have appended events that the other lacks
		return false, nil
	case sameEpoch && part.Branch() < branch && old.Move.LeftUntil > 0: // likewise, for the one that has left
		return false, nil
	case sameEpoch && old.Move.Count >= part.Moves && !continues:
		return true, nil
	case !room, !part.First && !continues, inUse && old.isWritable(t.now):
		return false, nil
	}
	h := head{Epoch: part.Epoch, Move: move{Count: part.Moves, Arriving: true, ClosedUntil: milliseconds(t.now.Add(closedTime))}}
	if part.Last() {
		h = head{}
		if cbor.Unmarshal(part.Head, &h) != nil {
			return false, nil //nolint:nilerr // an error would fail the other operations of the batch
		}
	}
	if hasRecords := old.Expires != 0 || old.Move.Arriving; hasRecords && !continues {
		err = t.remove(s, old)
	}
	delete(t.db.cache.sessions, s)
	for _, record := range part.Records {
		err = errors.Join(err, t.batch.Set(slices.Concat([]byte{prefixTranscript}, s[:], record[0]), record[1], nil))
	}
	if part.Last() {
		err = errors.Join(err, t.indexStored(s, &h))
	}
	return true, errors.Join(err, t.expireAt(s, max(h.Expires, h.Move.ClosedUntil)), t.set(s.prefix(kindHead), &h))
}
