package pebblestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/compaction"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// lockName is the lock file that Pebble creates first and holds while it is open.
const lockName = "LOCK"

const (
	// fullPause is the delay before a write is retried on a full disk.
	fullPause = 50 * time.Millisecond
	// tablePause is the delay before a failed table write is reported to Pebble. Pebble retries a failed flush or compaction
	// immediately, with no backoff of its own.
	tablePause = time.Second
	// compactionPause is how long compactions are paused after one runs out of space.
	compactionPause = 10 * time.Second
)

// volume wraps the file system below Pebble and intercepts the errors that Pebble treats as fatal.
//
// When the disk is full, the volume releases the ballast, and a write that still does not fit blocks until there is space. Table
// writes return the error instead, because Pebble can discard a failed table. A flush gets the error after a delay. A compaction
// can be postponed, so it never releases the ballast and must leave some space free.
//
// When the process has no free descriptor, opening a file blocks until it has one.
//
// Any other failed write, except to a table, would make the disk diverge from Pebble's in-memory state. The volume then freezes,
// as it also does if its directory is removed. A frozen volume changes nothing on disk, creates new files in memory and reports
// success to Pebble, while the store rejects every write with the error. Reads continue, and the disk keeps what a crash at that
// moment would have left.
type volume struct {
	vfs.FS // the underlying file system
	logger *slog.Logger
	wal    *walSyncer // syncs the WAL files
	// ballast is the reserved disk space. l0 detects tables that accumulate while compactions lack space.
	ballast      *ballast
	l0           *l0Monitor
	compactions  *compaction.Scheduler
	slowOps      atomic.Int64    // writes and syncs that reached slowDiskThreshold
	slowLog      ratelog.Limiter // limits the "disk is slow" line
	pebbleErrors ratelog.Limiter // limits the "pebble error" line
	filesLog     ratelog.Limiter // limits the "no free file descriptor" line
	stalls       *writeStalls
	// opening is the context of Open. Until running is set, errors are passed to Pebble. A full disk is the exception: it is
	// retried until opening ends.
	opening       context.Context
	running       atomic.Bool
	fullLog       ratelog.Limiter // limits the "disk is full" line
	closing       <-chan struct{} // closed when Close starts; aborts all waits
	ended         <-chan struct{} // closed after Pebble is closed
	dir           string
	lock          *pebble.Lock // lock on dir; nil if Pebble creates the directory
	blockedWrites atomic.Int64 // writes that are waiting for disk space
	// makingRoom is set while compactions are urgent, because they free the space of results. It aborts the wait for them.
	makingRoom atomic.Pointer[context.CancelCauseFunc]

	frozen atomic.Bool   // set once, after err and memFS
	failed chan struct{} // closed when the volume freezes
	fatal  chan struct{} // closed when Pebble reports a fatal error
	mu     sync.Mutex    // guards err and the closing of fatal
	err    error
	memFS  *vfs.MemFS // holds the files created after the volume froze
}

// full reports whether the disk is too full for new jobs: the ballast is released, a write is waiting for space, or compactions
// cannot keep up for lack of space.
func (v *volume) full() bool {
	return v.ballast.released.Load() || v.blockedWrites.Load() > 0 || v.l0.backlogged.Load()
}

// writesBlocked reports whether a write waits for space or for compactions. It then holds the lock that a flush needs.
func (v *volume) writesBlocked() bool {
	return v.blockedWrites.Load() > 0 || v.stalls.since.Load() != 0
}

// failure returns the error that froze the volume, or nil.
func (v *volume) failure() error {
	if !v.frozen.Load() {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.err
}

// fail freezes the volume.
func (v *volume) fail(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil {
		return
	}
	v.err, v.memFS = fmt.Errorf("%w: %w", store.ErrFailed, err), vfs.NewMem()
	v.frozen.Store(true)
	close(v.failed)
	if !errors.Is(err, store.ErrClosed) {
		v.logger.Error("store failed and rejects all writes until it is reopened", "error", err)
	}
}

// abortOpen freezes the volume when Open's context ends. This unblocks any write that is waiting for space.
func (v *volume) abortOpen() {
	err := context.Cause(v.opening)
	if v.blockedWrites.Load() > 0 {
		err = errors.Join(store.ErrFull, err)
	}
	v.fail(err)
}

// failFatal freezes the volume after a fatal error in Pebble.
func (v *volume) failFatal(err error) {
	v.fail(err)
	v.mu.Lock()
	defer v.mu.Unlock()
	select {
	case <-v.fatal:
	default:
		close(v.fatal)
	}
}

// checkRemoved freezes the volume if its directory was removed, and reports whether it was. Writes to open files in a removed
// directory still succeed, but their data is lost.
func (v *volume) checkRemoved() bool {
	_, err := v.FS.Stat(v.PathJoin(v.dir, lockName))
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	v.fail(fmt.Errorf("%s was removed or replaced while it was in use: restore the directory, or start with an empty one", v.dir))
	return true
}

// fileKind classifies Pebble's files by how the volume handles a failed write.
type fileKind uint8

const (
	metadataFile    fileKind = iota // a manifest or similar file; a failed write is fatal to Pebble
	writeAheadLog                   // a WAL file; a failed write is fatal to Pebble
	flushTable                      // a table written from a memtable; the WAL is needed until it is complete
	compactionTable                 // a table written by a compaction
)

func fileKindOf(name string, category vfs.DiskWriteCategory) fileKind {
	switch {
	case isLog(name):
		return writeAheadLog
	case !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob"):
		return metadataFile
	case category == "pebble-compaction":
		return compactionTable
	default:
		return flushTable
	}
}

// isTable reports whether the file is a table. Pebble recovers from a failed write only for tables.
func (p fileKind) isTable() bool { return p == flushTable || p == compactionTable }

// do runs one file system write and applies the error handling described on volume, retrying while the disk is full. done is false
// if the volume is frozen. The caller then treats the operation as successful.
func (v *volume) do(p fileKind, op func() error) (done bool, err error) {
	stuck := false // whether this call is counted in blockedWrites; it stays counted across retries
	defer func() {
		if stuck {
			v.blockedWrites.Add(-1)
		}
	}()
	for !v.frozen.Load() {
		err := op()
		full := isFull(err)
		switch {
		case err == nil:
			return true, nil
		case full && p != compactionTable && v.ballast.release():
		case !v.running.Load():
			if !full || p == compactionTable || v.opening.Err() != nil {
				return true, err
			}
			v.logFull()
			v.waitForSpace(fullPause)
		case errors.Is(err, fs.ErrNotExist) && v.checkRemoved():
		case p.isTable():
			v.backOff(p, full)
			return true, err
		case full:
			if !stuck {
				stuck = true
				v.blockedWrites.Add(1)
			}
			v.logFull()
			v.pause(fullPause)
		case errors.Is(err, fs.ErrNotExist):
			return true, err
		default:
			v.fail(err)
		}
	}
	return false, nil
}

// logFull logs that writes are blocked on a full disk, because the ballast was not enough or did not exist.
func (v *volume) logFull() {
	if _, ok := v.fullLog.Allow(logInterval); ok {
		v.logger.Warn("disk is full: the store waits for room", "dir", v.dir)
	}
}

// lowOnSpace reports whether a file of the given kind must leave the remaining free space to other files.
func (v *volume) lowOnSpace(p fileKind) bool {
	return v.ballast.lowOnSpace(p, v.l0.backlogged.Load() || v.makingRoom.Load() != nil)
}

// backOff delays Pebble's retry after a table could not be written.
func (v *volume) backOff(p fileKind, full bool) {
	switch {
	case full && p == compactionTable:
		v.l0.compactionFailed()
		v.compactions.Pause(compactionPause) // do not block here: Pebble must first delete the partial output
		if abort := v.makingRoom.Load(); abort != nil {
			(*abort)(syscall.ENOSPC)
		}
	case full:
		v.waitForSpace(tablePause)
	default:
		v.pause(tablePause)
	}
}

// waitForSpace sleeps for d and counts as a blocked write meanwhile.
func (v *volume) waitForSpace(d time.Duration) {
	v.blockedWrites.Add(1)
	defer v.blockedWrites.Add(-1)
	v.pause(d)
}

// pause sleeps for d. If the store starts closing, pause freezes the volume, so that a blocked write does not delay Close.
func (v *volume) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-v.closing:
		v.fail(store.ErrClosed)
	}
}

// isFull reports whether err means that the disk or the quota is full.
func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func lacksDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// awaitDescriptor repeats open while a running store finds no free descriptor.
func (v *volume) awaitDescriptor(open func() (vfs.File, error)) (vfs.File, error) {
	for {
		f, err := open()
		if !lacksDescriptor(err) || !v.running.Load() || v.frozen.Load() {
			return f, err
		}
		if _, ok := v.filesLog.Allow(logInterval); ok {
			v.logger.Warn("no free file descriptor: the store waits for one", "error", err)
		}
		v.pause(fullPause)
	}
}

func isLog(name string) bool { return strings.HasSuffix(name, ".log") }

// create calls op to create a file, and wraps the file. On a frozen volume it creates the file in memory instead.
func (v *volume) create(name string, category vfs.DiskWriteCategory, op func() (vfs.File, error)) (vfs.File, error) {
	var file vfs.File
	p := fileKindOf(name, category)
	done, err := v.do(p, func() (err error) {
		if p == compactionTable && v.lowOnSpace(p) {
			return syscall.ENOSPC
		}
		file, err = v.awaitDescriptor(op)
		return err
	})
	if err != nil {
		return nil, err
	}
	if !done {
		return v.createInMemory(name, category)
	}
	f := volumeFile{File: &timedFile{File: file, volume: v}, volume: v, kind: p}
	if isLog(name) {
		return &walFile{volumeFile: f, syncer: v.wal, name: name}, nil
	}
	return &f, nil
}

func (v *volume) createInMemory(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := v.memFS.MkdirAll(v.memFS.PathDir(name), 0o755); err != nil {
		return nil, err
	}
	return v.memFS.Create(name, category)
}

func (v *volume) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return v.create(name, category, func() (vfs.File, error) { return v.FS.Create(name, category) })
}

func (v *volume) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return v.create(newname, category, func() (vfs.File, error) {
		f, err := v.FS.ReuseForWrite(oldname, newname, category)
		if lacksDescriptor(err) {
			_ = v.FS.Rename(newname, oldname) // undoes the first step, if that was done, for the next try
		}
		return f, err
	})
}

func (v *volume) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	return v.create(name, category, func() (vfs.File, error) { return v.FS.OpenReadWrite(name, category, opts...) })
}

func (v *volume) OpenDir(name string) (vfs.File, error) {
	f, err := v.awaitDescriptor(func() (vfs.File, error) { return v.FS.OpenDir(name) })
	if err != nil {
		return nil, err
	}
	return &volumeFile{File: f, volume: v}, nil
}

func (v *volume) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if v.frozen.Load() {
		if f, err := v.memFS.Open(name, opts...); err == nil {
			return f, nil
		}
	}
	return v.awaitDescriptor(func() (vfs.File, error) { return v.FS.Open(name, opts...) })
}

func (v *volume) Stat(name string) (vfs.FileInfo, error) {
	if v.frozen.Load() {
		if info, err := v.memFS.Stat(name); err == nil {
			return info, nil
		}
	}
	return v.FS.Stat(name)
}

func (v *volume) Rename(oldname, newname string) error {
	_, err := v.do(metadataFile, func() error { return v.FS.Rename(oldname, newname) })
	return err
}

func (v *volume) MkdirAll(dir string, perm os.FileMode) error {
	_, err := v.do(metadataFile, func() error { return v.FS.MkdirAll(dir, perm) })
	return err
}

// Remove passes all errors to Pebble, which expects one for a missing file. Any other failure only leaves a harmless file behind.
func (v *volume) Remove(name string) error {
	if v.frozen.Load() {
		return nil
	}
	return v.FS.Remove(name)
}

func (v *volume) Unwrap() vfs.FS { return v.FS }
