package pebblelog

import (
	"cmp"
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Header returns what another store needs of a transcript beside its entries. Its Epoch is 0 if there is none.
func (s *Store) Header(ctx context.Context, key transcript.Key) (transcriptmove.Header, error) {
	return callKey(ctx, s, sessionKey(key), func(t *txn, s sessionKey) (header transcriptmove.Header, _ error) {
		summary, err := t.stat(s)
		if err != nil || summary.Epoch == 0 {
			return header, err
		}
		h, err := t.headOf(key)
		header = transcriptmove.Header{
			Summary: summary, Connections: h.Connections, FirstQueued: cmp.Or(h.Queued, h.Newest+1),
			Chat: h.Chat, Tenant: h.Tenant, Read: h.Read, Live: h.Live,
		}
		err = errors.Join(err, t.ids(s, func(id []byte, c command) error {
			header.IDs = append(header.IDs, transcriptmove.ID{Name: string(id), Seq: c.Seq, Settled: c.Settled})
			return nil
		}))
		return header, err
	})
}

// Discard deletes a transcript that another store has taken, even if it is offered to another node.
func (s *Store) Discard(ctx context.Context, key transcript.Key) error {
	_, err := callKey(ctx, s, sessionKey(key), func(t *txn, s sessionKey) (struct{}, error) {
		h, err := t.headOf(key)
		return struct{}{}, errors.Join(err, t.remove(s, h))
	})
	return err
}
