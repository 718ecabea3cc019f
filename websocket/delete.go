package websocket

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// restartTimeout leaves time for Delete after an append that a full store keeps retrying.
const restartTimeout = 3 * time.Second

// DeleteTranscript deletes a transcript from this server's store, and reports whether there was one.
// Its cursors get a replay gap. A session with a backend connection continues in a new transcript, after a loss marker.
func (s *Server) DeleteTranscript(ctx context.Context, key transcript.Key) (found bool, _ error) {
	summary, err := s.cfg.Store.Stat(ctx, key)
	if err != nil || summary.Epoch == 0 {
		return false, err
	}
	if s.restartIfLive(ctx, summary) {
		return true, nil
	}
	return true, s.cfg.Store.Delete(ctx, key)
}

// restartIfLive empties the transcript of a session that has a backend connection, and reports whether it did. Unlike Delete, it
// keeps the state that the sockets share, and warns those that were behind. If it fails, as in a full store, Delete still works.
func (s *Server) restartIfLive(ctx context.Context, t transcript.Summary) bool {
	if t.Session == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	page, err := s.cfg.Store.Read(ctx, t.Session, protocol.Cursor{}, 1)
	if err != nil || !session.IsLive(page.Connections) {
		return false
	}
	// A store that lacks Seen drops its entries, and starts a higher epoch.
	ahead := transcript.Batch{Writer: rand.Text(), Seen: protocol.Cursor{Epoch: page.Epoch + 1}, MarkLoss: true}
	_, err = s.cfg.Store.Append(ctx, t.Session, ahead)
	return err == nil
}
