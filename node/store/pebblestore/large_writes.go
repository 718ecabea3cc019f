package pebblestore

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	largeWritePoll = 10 * time.Millisecond
	// maxLargeWriteWait ends the wait for a flush or a compaction that makes no progress.
	maxLargeWriteWait = 10 * time.Second
)

// beginLargeWrite admits one large write at a time, once Pebble has caught up. Unchecked, a few such writes fill the
// memtables and L0, and Pebble then stalls the writes of all jobs. After a nil error, the caller must call endLargeWrite.
func (s *Store) beginLargeWrite(ctx context.Context) error {
	select {
	case s.largeWrite <- struct{}{}:
	case <-ctx.Done():
		return s.wrapIfFull(context.Cause(ctx))
	}
	for start := time.Now(); s.isBehind() && ctx.Err() == nil && time.Since(start) < maxLargeWriteWait; {
		ctxtime.Sleep(ctx, largeWritePoll)
	}
	return nil
}

func (s *Store) endLargeWrite() { <-s.largeWrite }

// isBehind reports whether a flush is running or L0 needs compactions. On a full disk, neither ends soon.
func (s *Store) isBehind() bool {
	if s.volume.full() || !s.reads.enter() {
		return false
	}
	defer s.reads.leave()
	m := s.db.Metrics()
	return m.Flush.NumInProgress > 0 || m.Levels[0].Sublevels >= l0FullSublevels
}
