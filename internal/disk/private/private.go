// Package private keeps a node's files readable by their owner only, because jobs and transcripts contain credentials. It sets the
// mode of each file and leaves the umask alone, which belongs to the program that embeds the node.
package private

import (
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS returns a file system that creates private files and directories in under. A file gets its mode just after it is created, so
// its directory must be private too. FS returns under itself unless that is, or wraps, the operating system's file system.
func FS(under vfs.FS) vfs.FS {
	if vfs.Root(under) != vfs.Default {
		return under
	}
	return privateFS{under}
}

type privateFS struct{ vfs.FS }

func (p privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, category)
	_ = restrict(name) // Restrict reports a file system without modes at the next start
	return f, err
}

func (p privateFS) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	_ = restrict(name)
	return lock, err
}

func (p privateFS) MkdirAll(dir string, _ os.FileMode) error { return p.FS.MkdirAll(dir, 0o700) }

func (p privateFS) Unwrap() vfs.FS { return p.FS }

// Restrict removes the permissions of group and others from each of the paths that exists. A failure is only logged, because some
// network file systems have no modes, and a node may use files that it does not own.
func Restrict(fsys vfs.FS, logger *slog.Logger, paths ...string) {
	if vfs.Root(fsys) != vfs.Default {
		return
	}
	var failed error
	for _, path := range paths {
		if err := restrict(path); failed == nil {
			failed = err
		}
	}
	if failed != nil {
		logger.Warn("other users may be able to read the node's data; restrict it to its owner", "error", failed)
	}
}

var databaseFile = regexp.MustCompile(`^(\d+\.(log|sst|blob)|(MANIFEST|OPTIONS)-\d+|marker\..+|LOCK)$`)

// RestrictDatabase restricts the directory of a Pebble database and the database's files. Other files in it keep their modes.
func RestrictDatabase(fsys vfs.FS, logger *slog.Logger, dir string) {
	names, err := fsys.List(dir)
	if err != nil {
		return // Pebble creates the directory, or reports the error
	}
	paths := []string{dir}
	for _, name := range names {
		if databaseFile.MatchString(name) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	Restrict(fsys, logger, paths...)
}

// restrict never opens the file, because closing any descriptor of a file releases the process's locks on it.
func restrict(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&0o077 == 0, info.Mode()&fs.ModeSticky != 0: // a sticky directory, such as /tmp, is shared on purpose
		return nil
	}
	return os.Chmod(path, info.Mode()&^0o077)
}
