package pebblelog

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestResentCommandIsADuplicateAfterATrimARestartAndAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{FS: vfs.NewMem(), Dir: "a", Retention: transcript.Retention{MaxEntries: 10, TTL: time.Hour}}
		send := func(s *Store, id int, wantDuplicate bool) {
			t.Helper()
			e := transcript.Entry{Direction: transcript.FromClient, MessageID: strconv.Itoa(id)}
			r, err := s.Append(t.Context(), "s", transcript.Batch{Entries: []transcript.Entry{e}, Claim: true})
			if err != nil || r.Outcomes[0].Duplicate != wantDuplicate {
				t.Fatalf("command %d: got %+v, %v", id, r.Outcomes, err)
			}
		}
		s, stop := start(t, cfg)
		for id := range 200 {
			send(s, id, false)
			send(s, max(id-5, 0), true)
		}
		stop()
		s, _ = start(t, cfg)
		send(s, 200, false)
		send(s, 199, true)

		cfg.Dir = "b"
		to, _ := start(t, cfg)
		for _, part := range offerAll(t, s, "b") {
			wantStored(t, to, part, true, true)
		}
		send(to, 201, false)
		send(to, 200, true)
	})
}
