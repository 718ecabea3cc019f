package pebblestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Checkpoint creates a directory that Open accepts, with every write that was acknowledged before the call and no deleted record.
// The store keeps working meanwhile.
func (s *Store) Checkpoint(ctx context.Context, dir string) error {
	if err := s.writeDeferred(ctx, s.attempts.unwritten("")...); err != nil {
		return err
	}
	if err := s.Sync(ctx); err != nil {
		return err
	}
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := s.untilClosing(ctx)
	defer cancel()
	// The copy bypasses the volume, because its failed writes must neither use up the ballast nor freeze the store.
	if err := purge.CopyPebble(ctx, s.db, s.volume.FS, dir); err != nil {
		return err
	}
	return s.volume.failure()
}

// untilClosing returns a context that also ends when Close starts.
func (s *Store) untilClosing(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() {
		select {
		case <-s.closing:
			cancel(store.ErrClosed)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
