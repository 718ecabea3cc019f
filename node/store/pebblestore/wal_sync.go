package pebblestore

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// walSyncer syncs the write-ahead log (WAL) files to disk. When Pebble syncs a walFile, the call returns as soon as the data has
// reached the operating system, where it survives a process crash. The run goroutine does the real sync. It syncs once for all
// waiting changes, or at the latest one interval after the first unsynced write.
//
// After a failed sync, later successful syncs of the same file prove nothing (https://lwn.net/Articles/752063). In sync mode the
// store therefore fails. In flush mode the file counts as unsynced until its contents are flushed to tables.
type walSyncer struct {
	interval      time.Duration // maximum delay of a sync that no caller waits for
	maxGroupDelay time.Duration // maximum delay of a group commit
	syncMode      bool
	logger        *slog.Logger
	wake          chan struct{} // capacity 1; signals that a file has unsynced writes
	urgent        chan struct{} // capacity 1; signals that a change is waiting for a sync
	outcome       chan struct{} // capacity 1; signals that a job's outcome is unsynced

	estimate groupEstimate // owned by run
	lastSync atomic.Int64  // duration of the last successful sync, in ns

	// mu guards all below. It is never held during a sync.
	mu sync.Mutex
	// onSyncFailure asks the store to flush the memtable, which makes the failed files unnecessary. It must not block.
	onSyncFailure func()
	dirty         map[*walFile]struct{} // open or closed files with unsynced writes
	waiters       []*change             // written changes that complete after the next sync
	ended         bool                  // run has returned
}

// The longest times in sync mode that a write stays unsynced if no caller waits for a sync. A lost outcome makes its job run
// again, whereas the records of routes' calls are not worth 200 syncs a second.
const (
	syncModeInterval = 100 * time.Millisecond
	outcomeInterval  = 5 * time.Millisecond
)

func newWALSyncer(o Options) *walSyncer {
	l := &walSyncer{
		interval: o.FlushInterval, maxGroupDelay: o.SyncInterval, syncMode: o.FlushInterval == 0,
		logger: o.Logger, onSyncFailure: func() {},
		wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1), outcome: make(chan struct{}, 1),
		dirty: make(map[*walFile]struct{}),
	}
	if l.syncMode {
		l.interval = syncModeInterval
	}
	return l
}

func (l *walSyncer) setOnSyncFailure(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.onSyncFailure = f
}

// walFile is one write-ahead log file. Pebble writes and closes it from one goroutine at a time.
type walFile struct {
	volumeFile
	syncer *walSyncer
	name   string
	// io serializes syncs with Pebble's call of Close. It guards closed.
	io     sync.Mutex
	closed bool // Close tries to sync the file first

	// walSyncer.mu guards the fields below. dirtySince is the time of the oldest write that no sync covers. syncingSince is the
	// time of the oldest write that the running sync covers. Each is zero if there is no such write.
	dirtySince, syncingSince time.Time
	syncStart                time.Time // when the running sync started
	syncFailed               bool
}

func (f *walFile) Write(p []byte) (int, error) {
	n, err := f.volumeFile.Write(p)
	f.syncer.markDirty(f)
	return n, err
}

// Sync returns immediately, because the written data has already reached the operating system. The walSyncer does the real sync.
func (f *walFile) Sync() error { return nil }

// SyncData returns immediately, as Sync does.
func (f *walFile) SyncData() error { return nil }

// SyncTo returns immediately and reports that no full sync was done.
func (f *walFile) SyncTo(int64) (bool, error) { return false, nil }

// Close syncs the file to disk and closes it. Pebble assumes that a WAL file is complete if a newer one exists.
func (f *walFile) Close() error {
	if err := f.syncer.sync(f); err != nil {
		f.volume.logger.Debug("WAL file closed without a sync", "log", f.name, "error", err)
	}
	f.io.Lock()
	defer f.io.Unlock()
	f.closed = true
	return f.File.Close()
}

func (l *walSyncer) markDirty(f *walFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !f.dirtySince.IsZero() {
		return
	}
	f.dirtySince = time.Now()
	l.dirty[f] = struct{}{}
	chans.Notify(l.wake)
}

// sync syncs one file. If that fails, it fails the store in sync mode and marks the file as failed in flush mode.
func (l *walSyncer) sync(f *walFile) error {
	f.io.Lock()
	defer f.io.Unlock()
	if f.closed && !f.hasSyncFailed() {
		return nil // Close synced the file after the caller selected it
	}
	l.mu.Lock()
	if f.syncingSince.IsZero() {
		f.syncingSince, f.syncStart = f.dirtySince, time.Now()
	}
	f.dirtySince = time.Time{}
	l.mu.Unlock()

	start, err := time.Now(), f.failure()
	if err == nil {
		err = f.File.SyncData()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && l.syncMode {
		f.volume.fail(err)
		return f.volume.failure()
	}
	if errors.Is(err, store.ErrClosed) {
		return err // not a sync failure: the store closed on a full disk and rejected the waiting changes
	}
	if err != nil {
		if !f.syncFailed {
			f.syncFailed = true
			l.logger.Error("WAL sync failed: recent writes would not survive power loss", "error", err)
			l.onSyncFailure()
		}
		return err
	}
	l.lastSync.Store(int64(time.Since(start)))
	f.syncingSince = time.Time{}
	if f.dirtySince.IsZero() {
		delete(l.dirty, f)
	}
	return nil
}

var errEarlierSyncFailed = errors.New("an earlier sync of the WAL file failed")

// failure returns the error that makes syncing the file pointless, or nil. The caller must hold io.
func (f *walFile) failure() error {
	f.syncer.mu.Lock()
	defer f.syncer.mu.Unlock()
	if f.syncFailed {
		return errEarlierSyncFailed
	}
	return f.volume.failure()
}

func (f *walFile) hasSyncFailed() bool {
	f.syncer.mu.Lock()
	defer f.syncer.mu.Unlock()
	return f.syncFailed
}

// failedFiles returns the WAL files whose sync has failed.
func (l *walSyncer) failedFiles() []*walFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	var list []*walFile
	for f := range l.dirty {
		if f.syncFailed {
			list = append(list, f)
		}
	}
	return list
}

// forget stops tracking WAL files that are no longer needed.
func (l *walSyncer) forget(files []*walFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range files {
		delete(l.dirty, f)
	}
}

// run syncs dirty files until stop is closed, and then syncs one last time.
func (l *walSyncer) run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			l.end()
			return
		case <-l.urgent:
			l.waitForGroup(stop)
		case <-l.wake:
			l.waitUntilDue(stop)
		}
		l.syncAll()
	}
}

// waitUntilDue returns when the unsynced writes must be synced.
func (l *walSyncer) waitUntilDue(stop <-chan struct{}) {
	due, outcome := time.After(l.interval), l.outcome
	var outcomeDue <-chan time.Time
	for {
		select {
		case <-outcome:
			outcome = nil
			outcomeDue = time.After(outcomeInterval)
			continue
		case <-l.urgent:
			l.waitForGroup(stop)
		case <-stop:
		case <-due:
		case <-outcomeDue:
		}
		return
	}
}

// hurry asks for a sync within outcomeInterval, in sync mode.
func (l *walSyncer) hurry() {
	if l.syncMode {
		chans.Notify(l.outcome)
	}
}

// waitForGroup delays the next sync so that more callers can share it. It returns once a quorum is waiting or the maximum delay
// has passed.
func (l *walSyncer) waitForGroup(stop <-chan struct{}) {
	delay := l.estimate.maxDelay(l.maxGroupDelay)
	if delay == 0 {
		return
	}
	for over := time.After(delay); l.waiting() < l.estimate.quorum(); {
		select {
		case <-l.urgent:
		case <-over:
			return
		case <-stop:
			return
		}
	}
}

func (l *walSyncer) waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiters)
}

func (l *walSyncer) end() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	l.syncAll()
}

// syncAll syncs every dirty file once and completes the changes that were waiting.
func (l *walSyncer) syncAll() {
	l.mu.Lock()
	waiters := l.waiters
	l.waiters, l.estimate = nil, l.estimate.update(len(waiters))
	select {
	case <-l.urgent: // the signal is for these waiters, and would cause a needless second sync
	default:
	}
	files := slices.AppendSeq(make([]*walFile, 0, len(l.dirty)), maps.Keys(l.dirty))
	l.mu.Unlock()

	var failed error
	for _, f := range files {
		if err := l.sync(f); err != nil {
			failed = err
		}
	}
	for _, c := range waiters {
		c.complete(failed)
	}
}

// await registers written changes, which complete after the next sync.
func (l *walSyncer) await(changes []*change) {
	if len(changes) == 0 {
		return
	}
	l.mu.Lock()
	ended := l.ended
	if !ended {
		l.waiters = append(l.waiters, changes...)
		chans.Notify(l.urgent)
	}
	l.mu.Unlock()
	if !ended {
		return
	}
	for _, c := range changes {
		c.complete(store.ErrClosed)
	}
}

// lag returns the age of the oldest unsynced write.
func (l *walSyncer) lag(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lag time.Duration
	for f := range l.dirty {
		for _, t := range [...]time.Time{f.dirtySince, f.syncingSince} {
			if !t.IsZero() {
				lag = max(lag, now.Sub(t))
			}
		}
	}
	return lag
}

// diskLag returns the part of lag that the disk caused. The wait before a sync starts counts as at most one interval, because a
// longer wait means that the process was suspended. In sync mode it does not count, because no acknowledged job waits then.
func (l *walSyncer) diskLag(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lag, longestWait time.Duration
	if !l.syncMode {
		longestWait = l.interval
	}
	for f := range l.dirty {
		if !f.dirtySince.IsZero() {
			lag = max(lag, min(now.Sub(f.dirtySince), longestWait))
		}
		if !f.syncingSince.IsZero() {
			lag = max(lag, now.Sub(f.syncStart)+min(f.syncStart.Sub(f.syncingSince), longestWait))
		}
	}
	return lag
}
