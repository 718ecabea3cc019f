// Package tempdir creates the directories of temporary nodes, and removes those that killed processes have left.
//
// A process holds a lock in its directory until it ends. The kernel releases that even after kill -9. A process ID would prove
// nothing, because containers that share a volume have the same ones. Only Unix has such locks, so other systems remove nothing.
package tempdir

import (
	"errors"
	"os"
)

// Dir is a temporary directory that is in use.
type Dir struct {
	Path string
	lock *os.File // nil without Unix
}

// New creates a directory in parent, whose name starts with prefix. First it removes this user's abandoned ones with that prefix.
func New(parent, prefix string) (*Dir, error) {
	removeAbandoned(parent, prefix)
	path, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return nil, err
	}
	lock, err := createLock(path)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(path))
	}
	return &Dir{Path: path, lock: lock}, nil
}

// Remove removes the directory with its contents.
func (d *Dir) Remove() error {
	defer d.lock.Close()
	return os.RemoveAll(d.Path)
}
