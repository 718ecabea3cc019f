package signing

import (
	"crypto/rand"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
)

// Only the node's user may read the key and the trust files.
const dirMode = 0o700

func readFile(fsys vfs.FS, path string) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(io.LimitReader(f, 1<<20))
}

// writeTemporary writes and syncs a file with a new name in dir, and returns its path. vfs cannot create a file with a given mode,
// so dir must have dirMode to keep other users from opening the file before its mode is set.
func writeTemporary(fsys vfs.FS, dir string, content []byte) (string, error) {
	path := fsys.PathJoin(dir, rand.Text()+".tmp")
	f, err := private.FS(fsys).Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", err
	}
	_, err = f.Write(append([]byte(nil), content...)) // vfs may modify the buffer
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return "", errors.Join(err, fsys.Remove(path))
	}
	return path, nil
}

func syncDir(fsys vfs.FS, path string) error {
	dir, err := fsys.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func exists(fsys vfs.FS, path string) bool {
	_, err := fsys.Stat(path)
	return err == nil
}
