package pebblelog

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestDeletedEntriesLeaveTheDiskAndAreInNoCheckpoint(t *testing.T) {
	for _, how := range []string{"expired", "expired before a restart", "trimmed"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := Config{FS: vfs.NewMem(), Retention: transcript.Retention{MaxEntries: 8, TTL: time.Hour}}
				s, stop := start(t, cfg)
				inTable, inLog, live := purgetest.Secret(), purgetest.Secret(), purgetest.Secret()
				mustAdd(t, s, "old", inTable)
				time.Sleep(2 * purge.Delay)
				mustAdd(t, s, "old", inLog)
				time.Sleep(time.Hour / 2)
				mustAdd(t, s, "new", live)
				search := func(dir string) []string { return purgetest.Search(t, cfg.FS, dir, inTable, inLog, live) }
				if found := search("db"); len(found) != 3 {
					t.Fatalf("the search finds only %v", found)
				}
				if how == "trimmed" {
					for range 10 {
						mustAdd(t, s, "old", "later")
					}
				} else {
					time.Sleep(time.Hour / 2)
				}
				if err := s.Checkpoint(t.Context(), "copy"); err != nil {
					t.Fatal(err)
				}
				if how == "expired before a restart" {
					stop()
					start(t, cfg)
				}
				time.Sleep(purge.Delay + time.Second)
				for _, dir := range []string{"copy", "db"} {
					if found := search(dir); !slices.Equal(found, []string{live}) {
						t.Errorf("%s has %v, want only %s", dir, found, live)
					}
				}
				cfg.Dir = "copy"
				restored, _ := start(t, cfg)
				if r := mustAdd(t, restored, "new", "next"); r.Newest != 2 {
					t.Errorf("the restored transcript has %d entries, want 2", r.Newest)
				}
			})
		})
	}
}

func TestCheckpointOmitsTranscriptsThatExpiredWhileStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{FS: vfs.NewMem(), Retention: lasting}
		s, stop := start(t, cfg)
		var secrets []string
		for n := range 4 * sweepLimit {
			secrets = append(secrets, purgetest.Secret())
			mustAdd(t, s, strconv.Itoa(n), secrets[n])
		}
		stop()
		time.Sleep(lasting.TTL)
		s, _ = start(t, cfg)
		if err := s.Checkpoint(t.Context(), "copy"); err != nil {
			t.Fatal(err)
		}
		if found := purgetest.Search(t, cfg.FS, "copy", secrets...); len(found) > 0 {
			t.Errorf("the copy has %d expired transcripts", len(found))
		}
	})
}
