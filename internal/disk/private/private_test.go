package private

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestASharedDirectoryAndItsOtherFilesKeepTheirModes(t *testing.T) {
	dir := t.TempDir()
	modes := map[string][2]fs.FileMode{ // before and after
		"000002.log": {0o644, 0o600}, "notes.log": {0o644, 0o644}, ".": {0o777 | fs.ModeSticky, 0o777},
	}
	for name, mode := range modes {
		path := filepath.Join(dir, name)
		_ = os.WriteFile(path, nil, 0o600) // fails for the directory
		if err := os.Chmod(path, mode[0]); err != nil {
			t.Fatal(err)
		}
	}
	RestrictDatabase(vfs.Default, slog.New(slog.DiscardHandler), dir)
	for name, mode := range modes {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != mode[1] {
			t.Errorf("%s: got %v, %v, want mode %v", name, info, err, mode[1])
		}
	}
}
