package purge

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// LogFS is a file system for Pebble that lets a purge delete write-ahead logs. Pebble keeps obsolete logs to overwrite them later,
// which makes syncs faster, but preserves their contents for as long as the database is quiet. LogFS stops that reuse only for the
// logs that existed when a purge began.
type LogFS struct {
	vfs.FS

	mu      sync.Mutex // guards the fields below
	newest  wal.NumWAL // the log that Pebble has created last, or is creating
	retired wal.NumWAL // logs up to this one are not reused
}

// Create implements vfs.FS.
func (l *LogFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	l.noteCreation(name)
	return l.FS.Create(name, category)
}

// ReuseForWrite implements vfs.FS. It replaces a retired log with an empty file.
func (l *LogFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	l.noteCreation(newname)
	if !l.isRetired(oldname) {
		return l.FS.ReuseForWrite(oldname, newname, category) // a purge that begins now waits for this in its flush
	}
	_ = l.Remove(oldname) // removeRetired reports a log that remains
	return l.FS.Create(newname, category)
}

// Unwrap implements vfs.FS.
func (l *LogFS) Unwrap() vfs.FS { return l.FS }

func (l *LogFS) noteCreation(name string) {
	if n, _, isLog := wal.ParseLogFilename(l.PathBase(name)); isLog {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.newest = n
	}
}

func (l *LogFS) isRetired(name string) bool {
	n, _, isLog := wal.ParseLogFilename(l.PathBase(name))
	l.mu.Lock()
	defer l.mu.Unlock()
	return isLog && n <= l.retired
}

// retire stops the reuse of all existing logs.
func (l *LogFS) retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = l.newest
}

// removeRetired deletes the retired logs. The caller must have flushed the database since retire, which makes them obsolete.
func (l *LogFS) removeRetired(dir string) error {
	names, err := l.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !l.isRetired(name) {
			continue
		}
		if err := l.Remove(l.PathJoin(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
