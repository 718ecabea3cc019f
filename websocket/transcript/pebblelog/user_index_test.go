package pebblelog

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func wantUserPage(t *testing.T, s *Store, user string, want int) {
	t.Helper()
	if page, next, err := s.ListUser(t.Context(), user, "", 1000); len(page) != want || next != "" || err != nil {
		t.Errorf("%s has %d sessions, the cursor %q and the error %v, want %d sessions", user, len(page), next, err, want)
	}
}

func TestTranscriptsOfTheLastReleaseAreIndexed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{FS: vfs.NewMem(), Retention: lasting}
		s, stop := start(t, cfg)
		const sessions = 2 * listPage
		for i := range sessions {
			mustAdd(t, s, fmt.Sprintf("user:%d:chat-%d", i/4, i), "1")
		}
		mustAdd(t, s, "nobody's", "1")
		synctest.Wait()
		s.walk(t.Context(), func(t *txn, s sessionKey, h head, _ string) error {
			h.User = 0
			t.batch.DeleteRange([]byte{prefixUser}, []byte{prefixUser + 1}, nil)
			return t.set(s.prefix(kindHead), &h)
		})
		s.indexed.Store(false)
		wantUserPage(t, s, "7", sessions+1)
		stop()

		s, _ = start(t, cfg)
		synctest.Wait()
		wantUserPage(t, s, "7", 4)
		if n, err := s.CountUnattributed(t.Context()); n != 1 || err != nil {
			t.Errorf("%d sessions are unattributed (%v)", n, err)
		}
	})
}

func TestIndexFollowsAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		mustAdd(t, from, "s", "1")
		mustAdd(t, to, "user:ada:s", "1")
		synctest.Wait()
		wantStored(t, to, offerAll(t, from, "b")[0], true, true)
		from.Mover().Settle(t.Context(), map[transcript.Key]bool{transcript.KeyOf("s"): true})
		for s, want := range map[*Store]int{from: 0, to: 1} {
			if n, err := s.CountUnattributed(t.Context()); n != want || err != nil {
				t.Errorf("%d sessions are unattributed (%v), want %d", n, err, want)
			}
		}
	})
}
