package sqlitestore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	sqlite3 "modernc.org/sqlite/lib"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// pageRows is how many rows an iterator reads, or a bulk deletion removes, before other callers get the connection.
	pageRows = 256
	// removalBytes also limits a bulk deletion, because SQLite overwrites what it deletes.
	removalBytes = 2 << 20
)

// acquire takes a one-slot semaphore, unless the store is closing or ctx has ended.
func (s *Store) acquire(ctx context.Context, lock chan<- struct{}) error {
	if chans.Poll(s.closing) {
		return store.ErrClosed
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case lock <- struct{}{}:
		return nil
	case <-s.closing:
		return store.ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// read calls f with exclusive use of the connection, so f sees one consistent state.
func read[T any](ctx context.Context, s *Store, f func(*database) (T, error)) (result T, err error) {
	if err := s.acquire(ctx, s.lock); err != nil {
		return result, err
	}
	defer func() { <-s.lock }()
	return f(s.db)
}

// write runs f in a transaction, which is rolled back if f returns an error. f may run several times. If durable is set, write
// returns once the transaction and all earlier ones are synced to disk.
func write[T any](ctx context.Context, s *Store, durable bool, f func(*database) (T, error)) (T, error) {
	var result T
	err := s.commitInGroup(ctx, func() (err error) {
		result, err = f(s.db)
		return err
	})
	if err == nil && durable {
		err = s.Sync(ctx)
	}
	if err != nil {
		var zero T
		return zero, err
	}
	return result, nil
}

// update is write for a transaction without a result.
func (s *Store) update(ctx context.Context, durable bool, f func(*database) error) error {
	_, err := write(ctx, s, durable, func(db *database) (struct{}, error) { return struct{}{}, f(db) })
	return err
}

// commit runs f in a transaction and handles disk errors. The caller must hold s.lock.
func (s *Store) commit(f func() error) error {
	if err := context.Cause(s.failed); err != nil {
		return err
	}
	s.writing.Start()
	defer s.writing.Stop()
	bytes, err := s.db.transact(f)
	// A checkpoint lets SQLite reuse the WAL from its start, so the transaction may then need no new space.
	if resultCode(err) == sqlite3.SQLITE_FULL && s.db.exec(`PRAGMA wal_checkpoint(RESTART)`) == nil {
		bytes, err = s.db.transactWithoutErasing(f)
	}
	if err == nil && s.db.changed {
		s.bytes.Store(bytes)
		s.commits.Add(1)
		s.wal.committed()
	}
	if err == nil && s.db.deleted {
		s.purges.Deleted()
	}
	return s.handleDiskError(err)
}

// handleDiskError marks the store as full or as failed if err calls for it, and returns the error for the caller.
func (s *Store) handleDiskError(err error) error {
	switch resultCode(err) {
	case sqlite3.SQLITE_FULL:
		if !s.Full() {
			s.options.Logger.Warn("the disk is full; new jobs are rejected")
		}
		s.fullUntil.Store(time.Now().Add(fullFor).UnixMilli())
		return fmt.Errorf("%w: %w", store.ErrFull, err)
	case sqlite3.SQLITE_IOERR, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN:
		return s.failWith(err)
	}
	return err
}

// paged iterates over rows that next reads a page at a time, so the loop body may use the store. next gets the last row of the
// previous page, or the zero value for the first page.
func paged[T any](ctx context.Context, s *Store, next func(db *database, last T) ([]T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var last, zero T
		for {
			page, err := read(ctx, s, func(db *database) ([]T, error) { return next(db, last) })
			if err != nil {
				yield(zero, err)
				return
			}
			for _, last = range page {
				if !yield(last, nil) {
					return
				}
			}
			if len(page) < pageRows {
				return
			}
		}
	}
}

// isMissing reports whether err means that a job does not exist or cannot be decoded. Scans skip such a job.
func isMissing(err error) bool {
	return errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt)
}
