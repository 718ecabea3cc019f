package sqlitestore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"modernc.org/sqlite"

	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// copyStepPages is how many pages Checkpoint copies before other callers get the connection.
	copyStepPages = 256
	// copyMargin is the free space that a copy must leave for the store.
	copyMargin = 64 << 20
)

// Checkpoint creates a file that Open accepts, with every write that was acknowledged before the call and no deleted record. It does
// not sync the file. The store keeps working meanwhile, which VACUUM INTO would not allow, because it holds the only connection
// until it ends.
func (s *Store) Checkpoint(ctx context.Context, path string) error {
	if err := s.copyPages(ctx, path); err != nil {
		return err
	}
	db, err := connect(ctx, Options{Path: path}, "mode=rw&_pragma=locking_mode(EXCLUSIVE)&_pragma=journal_mode(OFF)&_pragma=synchronous(OFF)")
	if err != nil {
		return err
	}
	for e := new(eraser); !e.done && err == nil; {
		_, err = db.transact(func() error { return errors.Join(context.Cause(ctx), e.step(db)) })
	}
	return errors.Join(err, db.close())
}

// copyPages copies every page of the database into a new file.
func (s *Store) copyPages(ctx context.Context, path string) (err error) {
	s.copying.Lock()
	defer s.copying.Unlock()
	if path, err = filepath.Abs(path); err != nil {
		return err
	}
	if err := s.checkRoomForCopy(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	backup, err := read(ctx, s, func(db *database) (*sqlite.Backup, error) { return db.newBackup(path) })
	if err != nil {
		return err
	}
	defer func() {
		s.lock <- struct{}{} // Close waits for copying before it takes the lock
		defer func() { <-s.lock }()
		if finished := backup.Finish(); err == nil {
			err = finished
		}
	}()
	// SQLite applies the store's commits to the pages that are already copied, but starts over after some rollbacks. Larger steps
	// then make sure that the copy ends.
	pages, left := int32(copyStepPages), math.MaxInt
	for more := true; more && err == nil; {
		more, err = read(ctx, s, func(*database) (bool, error) {
			more, err := backup.Step(pages)
			if backup.Remaining() >= left {
				pages = min(pages, math.MaxInt32/2) * 2
			}
			left = backup.Remaining()
			return more, err
		})
	}
	return err
}

func (s *Store) checkRoomForCopy(dir string) error {
	info, err := os.Stat(s.options.Path)
	if err != nil {
		return err
	}
	if use, err := vfs.Default.GetDiskUsage(dir); err == nil && use.AvailBytes < uint64(info.Size()+copyMargin) {
		return fmt.Errorf("%w: a copy of the SQLite file needs %d free bytes, got %d", store.ErrFull, info.Size()+copyMargin, use.AvailBytes)
	}
	return nil
}

// newBackup starts SQLite's online backup into an empty file.
func (db *database) newBackup(path string) (backup *sqlite.Backup, err error) {
	uri := url.URL{Scheme: "file", Path: filepath.ToSlash(path), RawQuery: "_pragma=journal_mode(OFF)&_pragma=synchronous(OFF)", OmitHost: true}
	err = db.conn.Raw(func(conn any) (err error) {
		source, ok := conn.(interface {
			NewBackup(uri string) (*sqlite.Backup, error)
		})
		if !ok {
			return errors.ErrUnsupported
		}
		backup, err = source.NewBackup(uri.String())
		return err
	})
	return backup, err
}
