package sqlitestore

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// purgePauseFactor is how many times as long as a step of a purge the other callers then have the connection.
	purgePauseFactor = 4
	// readsPerRewrite converts the bytes that a purge reads to the cost that purge.Schedule expects.
	readsPerRewrite = 4
)

// purgeLoop removes deleted records from the disk until the store closes.
func (s *Store) purgeLoop() {
	ctx, cancel := context.WithCancel(context.Background())
	s.background.Go(func() {
		<-s.closing
		cancel()
	})
	s.purges.Run(ctx, s.options.Logger, s.purge)
}

// purge erases what secure_delete has missed, and empties the WAL, which holds earlier versions of pages.
func (s *Store) purge(ctx context.Context) (cost int64, err error) {
	if s.Full() {
		return 0, store.ErrFull // accepted jobs need the WAL's space
	}
	var e eraser
	for !e.done {
		var took time.Duration
		_, err := read(ctx, s, func(db *database) (struct{}, error) {
			began, from := time.Now(), e
			err := s.commit(func() error {
				e = from // the transaction may run twice
				return e.step(db)
			})
			took = time.Since(began)
			return struct{}{}, err
		})
		if err != nil {
			return e.bytesRead / readsPerRewrite, err
		}
		ctxtime.Sleep(ctx, purgePauseFactor*took)
	}
	_, err = read(ctx, s, func(db *database) (struct{}, error) {
		return struct{}{}, s.handleDiskError(db.exec(`PRAGMA wal_checkpoint(TRUNCATE)`))
	})
	return e.bytesRead / readsPerRewrite, err
}

// transactWithoutErasing is transact for a full disk. It leaves the pages that it frees to the next purge, because overwriting
// them needs as much space in the WAL as they have.
func (db *database) transactWithoutErasing(f func() error) (bytes int64, err error) {
	if err := db.exec(`PRAGMA secure_delete = FAST`); err != nil {
		return 0, err
	}
	bytes, err = db.transact(f)
	return bytes, errors.Join(err, db.exec(`PRAGMA secure_delete = ON`))
}
