package pebblestore

import (
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// The ballast consists of two files, sized in memtables.
	//
	// ballastWork is deleted when a write finds the disk full. The memtables that are unflushed by then may take most of it.
	// One memtable is left for the compactions that free space, and the WAL uses the rest to finish thousands of jobs.
	//
	// ballastOpen is deleted at startup, when Pebble flushes every unflushed memtable to a table. It has room for all of them and
	// a margin.
	ballastWork          = "BALLAST-WORK"
	ballastOpen          = "BALLAST-OPEN"
	workBallastMemtables = maxMemtables + 1
	openBallastMemtables = maxMemtables + 2
	// freeSpacePollInterval is how often the store checks a full disk for free space.
	freeSpacePollInterval = time.Second
)

const (
	msgDiskFull      = "disk is full: new jobs are rejected, accepted jobs continue"
	msgDiskRecovered = "disk has room again: accepting new jobs"
)

// ballast is reserved disk space. The store releases it when the disk fills up, so that accepted jobs can still finish. While the
// ballast is released, the store rejects new jobs. The store allocates it again as soon as there is space.
type ballast struct {
	fs           vfs.FS
	dir          string
	memtableSize int64 // the size of a memtable, in bytes
	logger       *slog.Logger
	released     atomic.Bool   // true while the ballast is not allocated, which means that the disk is full
	wake         chan struct{} // capacity 1; signals that the ballast was released

	mu sync.Mutex // serializes creating and deleting the files
}

func newBallast(under vfs.FS, dir string, table int64, logger *slog.Logger) *ballast {
	b := &ballast{fs: under, dir: dir, memtableSize: table, logger: logger, wake: make(chan struct{}, 1)}
	b.released.Store(true)
	return b
}

// removeAll deletes both ballast files. It also runs before Pebble opens.
func (b *ballast) removeAll() error {
	return errors.Join(b.remove(ballastWork), b.remove(ballastOpen))
}

// release deletes the ballastWork file. It reports whether this call freed space.
func (b *ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released.Load() {
		return false
	}
	b.released.Store(true)
	chans.Notify(b.wake)
	b.logger.Warn(msgDiskFull)
	err := b.remove(ballastWork)
	if err != nil {
		b.logger.Error("failed to delete ballast file", "error", err)
	}
	return err == nil
}

// lowOnSpace reports whether a file of the given kind must not use the remaining free space.
//
// While the ballast is released, only compactions can free space, so they get priority. The WAL must leave one memtable of space
// for them. They must leave an eighth of a memtable for the manifest, which they need to complete. A compaction returns the space
// that it used when it ends, whether it succeeds or fails.
//
// An urgent compaction, which prevents a write stall, has the same allowance, because accepted jobs still have the ballast. Any
// other compaction must leave requiredFree.
func (b *ballast) lowOnSpace(p fileKind, urgent bool) bool {
	var left int64
	switch out := b.released.Load(); {
	case p == writeAheadLog && out:
		left = b.memtableSize
	case p == compactionTable && (out || urgent):
		left = b.memtableSize / 8
	case p == compactionTable:
		left = b.requiredFree()
	default:
		return false
	}
	use, err := b.fs.GetDiskUsage(b.dir)
	return err == nil && use.AvailBytes < uint64(left)
}

// requiredFree returns the free space needed to allocate the ballast: its size plus two memtables. Non-urgent compactions must
// leave the same amount free.
func (b *ballast) requiredFree() int64 {
	return (openBallastMemtables + workBallastMemtables + 2) * b.memtableSize
}

// allocate creates the ballast files. It reports whether the disk had enough space.
func (b *ballast) allocate() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.released.Load() {
		return true
	}
	if use, err := b.fs.GetDiskUsage(b.dir); err == nil && use.AvailBytes < uint64(b.requiredFree()) {
		return false
	}
	for name, tables := range map[string]int64{ballastOpen: openBallastMemtables, ballastWork: workBallastMemtables} {
		if err := b.allocateFile(name, tables*b.memtableSize); err != nil {
			if err := b.removeAll(); err != nil {
				b.logger.Error("failed to delete ballast file", "error", err)
			}
			return false
		}
	}
	b.released.Store(false)
	return true
}

// allocateFile creates one ballast file. It preallocates the space, or writes zeros if the file system cannot preallocate.
func (b *ballast) allocateFile(name string, size int64) (err error) {
	f, err := b.fs.Create(b.fs.PathJoin(b.dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	err = f.Preallocate(0, size)
	if errors.Is(err, syscall.ENOTSUP) || errors.Is(err, syscall.ENOSYS) {
		zeros := make([]byte, 64<<10)
		for left := size; left > 0 && err == nil; left -= int64(len(zeros)) {
			_, err = f.Write(zeros)
		}
	}
	return errors.Join(err, f.Sync())
}

func (b *ballast) remove(name string) error {
	err := b.fs.Remove(b.fs.PathJoin(b.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// watch reallocates the ballast after each release, as soon as there is space. It returns when closing is closed.
func (b *ballast) watch(closing <-chan struct{}) {
	for {
		select {
		case <-closing:
			return
		case <-b.wake:
		}
		for !b.allocate() {
			select {
			case <-closing:
				return
			case <-time.After(freeSpacePollInterval):
			}
		}
		b.logger.Info(msgDiskRecovered)
	}
}
