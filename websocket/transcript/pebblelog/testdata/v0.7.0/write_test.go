package pebblelog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestWriteFixture wrote the folder db with v0.7.0 (commit 0ca3f6f6), from this package's directory. Never rewrite it.
func TestWriteFixture(t *testing.T) {
	fs := vfs.NewMem()
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, Config{FS: fs, Retention: lasting})
		mustAdd(t, s, "quiet", "1")
		time.Sleep(40 * time.Minute)
		if err := s.Renew(t.Context(), "quiet"); err != nil {
			t.Fatal(err)
		}
	})
	if _, err := vfs.Clone(fs, vfs.Default, "db", "testdata/v0.7.0/db"); err != nil {
		t.Fatal(err)
	}
}
