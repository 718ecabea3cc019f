package sqlitestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// progressSyncInterval is how long job progress may stay unsynced in sync mode.
const progressSyncInterval = 5 * time.Millisecond

// walSyncer syncs SQLite's WAL through a descriptor of its own. A sync therefore does not block the connection, and all commits
// since the previous sync share it. SQLite holds no locks on the WAL, and keeps the same file until the connection closes.
type walSyncer struct {
	file *os.File
	// path and database identify the database file, so that a sync can detect its removal.
	path     string
	database fs.FileInfo
	lock     chan struct{} // one-slot semaphore that serializes syncs
	wake     chan struct{} // signals that a commit is unsynced
	lastSync atomic.Int64  // duration of the last successful sync, in ns

	mu              sync.Mutex // guards the fields below
	commits, synced uint64     // commits made, and how many of them are on disk
	waitingSince    time.Time  // the oldest commit whose sync has not started; zero if there is none
	syncingSince    time.Time  // the oldest commit of the running sync; zero if there is none
	syncStart       time.Time  // when the running sync started
}

func newWALSyncer(path string) (*walSyncer, error) {
	w := &walSyncer{path: path, lock: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
	name, err := walPath(path)
	if err != nil {
		return nil, err
	}
	if w.database, err = os.Stat(path); err != nil {
		return nil, err
	}
	if w.file, err = os.OpenFile(name, os.O_RDWR, 0); err != nil {
		return nil, err
	}
	if err := w.file.Sync(); err != nil { // a process that crashed may have left unsynced commits
		return nil, errors.Join(err, w.file.Close())
	}
	return w, nil
}

// committed records that a transaction was written to the WAL.
func (w *walSyncer) committed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commits++
	if w.waitingSince.IsZero() {
		w.waitingSince = time.Now()
		chans.Notify(w.wake)
	}
}

func (w *walSyncer) counts() (commits, synced uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.commits, w.synced
}

// sync makes all commits so far durable. The caller must hold w.lock.
func (w *walSyncer) sync() error {
	w.mu.Lock()
	commits, clean := w.commits, w.commits == w.synced
	w.syncingSince, w.waitingSince, w.syncStart = w.waitingSince, time.Time{}, time.Now()
	w.mu.Unlock()
	if clean {
		return nil
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	if now, err := os.Stat(w.path); errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(now, w.database) {
		return fmt.Errorf("%s was removed or replaced", w.path)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.synced, w.syncingSince = commits, time.Time{}
	w.lastSync.Store(int64(time.Since(w.syncStart)))
	return nil
}

// lag returns store.Usage's SyncLag and DiskLag. The wait for a sync to start adds at most interval to the disk lag, because a
// longer wait means that the process was suspended.
func (w *walSyncer) lag(interval time.Duration) (syncLag, diskLag time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.syncingSince.IsZero():
		return time.Since(w.syncingSince), min(w.syncStart.Sub(w.syncingSince), interval) + time.Since(w.syncStart)
	case !w.waitingSince.IsZero():
		syncLag = time.Since(w.waitingSince)
	}
	return syncLag, min(syncLag, interval)
}

// syncMode reports whether the writes that are acknowledged to a client must be synced first.
func (s *Store) syncMode() bool { return s.options.FlushInterval == 0 }

func (s *Store) syncInterval() time.Duration {
	return cmp.Or(s.options.FlushInterval, progressSyncInterval)
}

// Sync makes everything acknowledged so far durable. It implements store.Upkeep.
func (s *Store) Sync(ctx context.Context) error {
	needed, _ := s.wal.counts()
	if err := s.acquire(ctx, s.wal.lock); err != nil {
		return err
	}
	defer func() { <-s.wal.lock }()
	if _, synced := s.wal.counts(); synced >= needed {
		return context.Cause(s.failed)
	}
	return s.syncLocked()
}

// syncLocked syncs the WAL. A failed sync fails the store, because a later sync would not prove that the data reached the disk.
func (s *Store) syncLocked() error {
	if err := context.Cause(s.failed); err != nil {
		return err
	}
	if err := s.wal.sync(); err != nil {
		return s.failWith(err)
	}
	return nil
}

// syncLoop syncs each commit within one interval, until the store closes or fails.
func (s *Store) syncLoop() {
	for {
		select {
		case <-s.wal.wake:
		case <-s.closing:
			return
		}
		select {
		case <-time.After(s.syncInterval()):
		case <-s.closing:
			return
		}
		if s.Sync(context.Background()) != nil {
			return
		}
		s.ballast.allocate()
	}
}
