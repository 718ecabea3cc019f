package pebblelog

import (
	"bytes"
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Delete implements transcript.Store.
func (s *Store) Delete(ctx context.Context, key transcript.Key) error {
	_, err := callKey(ctx, s, sessionKey(key), func(t *txn, key sessionKey) (struct{}, error) { return struct{}{}, t.expireNow(key) })
	return err
}

// expireNow leaves only an expired head for the sweep, so that an immediate successor gets a higher epoch, and a repeated
// offer does not bring the transcript back.
func (t *txn) expireNow(s sessionKey) error {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Epoch == 0 {
		return err
	}
	if h.isMoving(t.now) {
		return transcriptmove.ErrMoving // the receiver may be about to get it
	}
	if err := t.remove(s, h); err != nil {
		return err
	}
	return t.set(s.prefix(kindHead), &head{Epoch: h.Epoch, Move: move{Count: h.Move.Count}})
}

// A transcript within both limits is deleted key by key. After each new range tombstone, Pebble sorts all those of the
// memtable again, so deleting n transcripts by their ranges takes a time of n².
const smallKeys, smallBytes = 512, 256 << 10

// remove deletes the transcript whose head is h. Its last write starts at s.prefix(0), which also deletes the copy.
func (t *txn) remove(s sessionKey, h head) error {
	t.deleted = true
	delete(t.db.cache.sessions, s)
	err := t.batch.Delete(s.inIndex(h.User), nil)
	keys, small := t.keysIfSmall(s)
	if !small {
		return errors.Join(err, t.batch.DeleteRange(s.prefix(0), s.prefix(0xff), nil))
	}
	for _, key := range append(keys, s.prefix(0)) {
		err = errors.Join(err, t.batch.Delete(key, nil))
	}
	return err
}

// keysIfSmall returns the keys of a small transcript. One that cannot be read does not count as small.
func (t *txn) keysIfSmall(s sessionKey) (keys [][]byte, small bool) {
	size := 0
	small = true
	err := t.scan(s.prefix(0), s.prefix(0xff), func(key, value []byte) (bool, error) {
		keys, size = append(keys, bytes.Clone(key)), size+len(value)
		small = len(keys) <= smallKeys && size <= smallBytes
		return small, nil
	})
	return keys, small && err == nil
}
