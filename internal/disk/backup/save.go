package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Save creates a file that only its owner can read, with the content that write produces. The file appears at path only when it is
// complete and on disk. Save replaces no file.
func Save(path string, write func(io.Writer) error) error {
	if err := checkAbsent(path); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.partial")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := closeSynced(f, write(f)); err != nil {
		return err
	}
	return move(f.Name(), path)
}

// closeSynced syncs f unless writing it has failed, and closes it.
func closeSynced(f *os.File, written error) error {
	if written == nil {
		written = f.Sync()
	}
	return errors.Join(written, f.Close())
}

func checkAbsent(paths ...string) error {
	for _, path := range paths {
		if _, err := os.Lstat(path); err == nil {
			return fmt.Errorf("%s already exists: move it away, or use another path", path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// move renames a file or a directory durably, unless the new path exists.
func move(from, to string) error {
	if err := checkAbsent(to); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncDir(filepath.Dir(to))
}

func syncDir(path string) error {
	dir, err := vfs.Default.OpenDir(path) // unlike os.Open, it can be synced on Windows
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
