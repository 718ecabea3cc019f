package pebblelog

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The clock stands still, as if it were behind.
func TestCursorsSurviveRestartsAndTrimmedJumpsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retained, restarts = keptJumps + 4, keptJumps + 16
		fs := vfs.NewMem()
		var cursors []protocol.Cursor
		for range restarts {
			s, stop := start(t, Config{FS: fs, Retention: transcript.Retention{MaxEntries: retained, TTL: time.Hour}})
			r := mustAdd(t, s, "s", "1")
			stop()
			cursors = append(cursors, r.StreamID(r.At(r.Newest)))
			for i, cursor := range cursors {
				want := r.At(uint64(i + 1))
				got, exists := r.Position(cursor)
				if resumes := exists && r.Covers(got); resumes != r.Covers(want) || resumes && got != want {
					t.Fatalf("%v is at %v (%v), want %v, in %+v", cursor, got, exists, want, r.Bounds)
				}
			}
			if n := len(strings.Fields(r.Jumps)); n > retained+5 {
				t.Fatalf("the transcript has %d jumps", n)
			}
		}
	})
}
