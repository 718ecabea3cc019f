package pebblelog

import (
	"context"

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
