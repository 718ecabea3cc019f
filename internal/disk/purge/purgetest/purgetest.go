// Package purgetest plants secrets in a store, and searches its files for them.
package purgetest

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const secretLength = 26

// Secret returns a new string that Search can find. It is random, so that compression leaves it as it is.
func Secret() string { return rand.Text()[:secretLength] }

// Search returns those of the secrets that are in the file or the directory tree at path.
func Search(t testing.TB, fsys vfs.FS, path string, secrets ...string) (found []string) {
	t.Helper()
	seen := make(map[string]bool)
	if err := collect(fsys, path, seen); err != nil {
		t.Fatal(err)
	}
	for _, secret := range secrets {
		if seen[secret] {
			found = append(found, secret)
		}
	}
	return found
}

func collect(fsys vfs.FS, path string, seen map[string]bool) error {
	if info, err := fsys.Stat(path); err == nil && info.IsDir() {
		names, err := fsys.List(path)
		for _, name := range names {
			err = errors.Join(err, collect(fsys, fsys.PathJoin(path, name), seen))
		}
		return err
	}
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) { // the store has just deleted it
		return nil
	} else if err != nil {
		return err
	}
	data, err := io.ReadAll(f)
	run := 0
	for i, b := range data {
		if run++; (b < 'A' || b > 'Z') && (b < '2' || b > '7') {
			run = 0
		}
		if run >= secretLength {
			seen[string(data[i+1-secretLength:i+1])] = true
		}
	}
	return errors.Join(err, f.Close())
}
