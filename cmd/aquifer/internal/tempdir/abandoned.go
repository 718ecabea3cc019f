//go:build unix

package tempdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
)

const lockName = "temporary-node.lock"

// createLock gives the file its name only once it is locked, so that no other process finds it free.
func createLock(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return nil, err
	}
	if err = filelock.Lock(f); err == nil {
		err = os.Rename(f.Name(), filepath.Join(dir, lockName))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// removeAbandoned ignores errors, because they need not stop the caller, and the next start tries again.
func removeAbandoned(parent, prefix string) {
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		dir := filepath.Join(parent, entry.Name())
		if isGenerated(entry.Name(), prefix) && isOwn(dir, fs.ModeDir) && isAbandoned(dir) {
			_ = os.RemoveAll(dir)
		}
	}
}

// isGenerated reports whether os.MkdirTemp can have chosen the name. A user's own aquifer-proxy-data must stay.
func isGenerated(name, prefix string) bool {
	suffix, ok := strings.CutPrefix(name, prefix)
	_, err := strconv.ParseUint(suffix, 10, 64)
	return ok && err == nil
}

// isOwn reports whether path has the file type and belongs to this user. It does not follow a symbolic link.
func isOwn(path string, fileType fs.FileMode) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid() && info.Mode().Type() == fileType
}

// isAbandoned reports whether the directory has a lock file that no process holds.
func isAbandoned(dir string) bool {
	lock := filepath.Join(dir, lockName)
	if !isOwn(lock, 0) {
		return false
	}
	f, err := filelock.Open(lock, filelock.TryLock)
	return err == nil && f.Close() == nil
}
