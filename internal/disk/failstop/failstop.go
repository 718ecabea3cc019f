// Package failstop shields a Pebble database from write errors.
package failstop

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS turns the first failed write into the equivalent of a crash: that write and all later ones are discarded and
// reported as successful. Pebble ends the process when it cannot write its log or manifest, and a full disk must not do that
// to a node. The owner checks Failure after each commit, and reopens the database from what reached the disk.
type FS struct {
	vfs.FS
	err atomic.Pointer[error]
}

// Failure returns the first write error.
func (fs *FS) Failure() error {
	if err := fs.err.Load(); err != nil {
		return *err
	}
	return nil
}

// write runs f unless a write has failed, and reports whether f succeeded.
func (fs *FS) write(f func() error) bool {
	if fs.err.Load() != nil {
		return false
	}
	if err := f(); err != nil {
		first := err // a copy, so that only a failure allocates
		fs.err.CompareAndSwap(nil, &first)
		return false
	}
	return true
}

func (fs *FS) open(f func() (vfs.File, error)) (file vfs.File, err error) {
	if !fs.write(func() error { file, err = f(); return err }) {
		file, err = vfs.NewMem().Create("discarded", vfs.WriteCategoryUnspecified)
	}
	return guardedFile{file, fs}, err
}

// Create implements vfs.FS.
func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.open(func() (vfs.File, error) { return fs.FS.Create(name, category) })
}

// ReuseForWrite implements vfs.FS.
func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.open(func() (vfs.File, error) { return fs.FS.ReuseForWrite(from, to, category) })
}

// OpenDir implements vfs.FS.
func (fs *FS) OpenDir(name string) (vfs.File, error) {
	return fs.open(func() (vfs.File, error) { return fs.FS.OpenDir(name) })
}

// Rename implements vfs.FS.
func (fs *FS) Rename(from, to string) error {
	fs.write(func() error { return fs.FS.Rename(from, to) })
	return nil
}

// Remove keeps the files that the state on disk still refers to. Pebble survives an error here.
func (fs *FS) Remove(name string) error {
	if fs.err.Load() != nil {
		return nil
	}
	return fs.FS.Remove(name)
}

type guardedFile struct {
	vfs.File
	fs *FS
}

func (f guardedFile) Write(p []byte) (int, error) {
	f.fs.write(func() error { _, err := f.File.Write(p); return err })
	return len(p), nil
}

func (f guardedFile) Sync() error {
	f.fs.write(f.File.Sync)
	return nil
}

func (f guardedFile) SyncData() error {
	f.fs.write(f.File.SyncData)
	return nil
}

func (f guardedFile) SyncTo(length int64) (full bool, _ error) {
	f.fs.write(func() (err error) { full, err = f.File.SyncTo(length); return err })
	return full, nil
}
