package signing

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Export writes the trust files, and the key file if withKey is set, into a private directory under their default names.
func (id Identity) Export(dir string, withKey bool) error {
	fsys := id.trust.fs
	trust := fsys.PathJoin(dir, trustDirName)
	if err := fsys.MkdirAll(trust, dirMode); err != nil {
		return err
	}
	names, err := fsys.List(id.trust.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".json") {
			continue
		}
		// A trust file is replaced atomically, and may be deleted at any time.
		if err := vfs.Copy(fsys, fsys.PathJoin(id.trust.path, name), fsys.PathJoin(trust, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if !withKey {
		return nil
	}
	temporary, err := writeTemporary(fsys, dir, id.Key)
	if err != nil {
		return err
	}
	return fsys.Rename(temporary, fsys.PathJoin(dir, keyFileName))
}
