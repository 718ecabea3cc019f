package pebblelog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The fixture's transcript got one entry at the start of virtual time, and was renewed for an hour after 40 minutes.
func TestRenewedTranscriptOfV070KeepsItsTimes(t *testing.T) {
	fs := vfs.NewMem()
	if ok, err := vfs.Clone(vfs.Default, fs, "testdata/v0.7.0/db", "db"); !ok || err != nil {
		t.Fatalf("copy the data: found %v, error %v", ok, err)
	}
	synctest.Test(t, func(t *testing.T) {
		written := time.Now()
		time.Sleep(90 * time.Minute)
		s, _ := start(t, Config{FS: fs, Retention: lasting})
		got, err := s.Stat(t.Context(), transcript.KeyOf("quiet"))
		if err != nil || got.Newest != 1 || !got.Updated.Equal(written) || !got.Expires.Equal(written.Add(100*time.Minute)) {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}
