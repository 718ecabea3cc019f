package tempfile_test

import (
	"os"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
)

func TestFileHoldsDataWithoutAName(t *testing.T) {
	dir := t.TempDir()
	f, err := tempfile.Create(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString("data"); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 4)
	if _, err := f.ReadAt(got, 0); err != nil || string(got) != "data" {
		t.Errorf("read %q, error %v", got, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("the directory has %v, error %v", entries, err)
	}
}
