package pebblelog

import (
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var chats = transcript.Retention{
	MaxEntries: 10, TTL: time.Hour, Chats: transcript.ChatRetention{TTL: 24 * time.Hour, AnyNumber: true, AnySize: true},
}

// deliver appends a job's result.
func deliver(t *testing.T, s *Store, session string, job int, payload []byte) transcript.Receipt {
	t.Helper()
	e := transcript.Entry{
		Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: fmt.Sprint(protocol.PrefixJob, job), Payload: payload,
		RecordedAt: time.Now().UnixMilli(),
	}
	r, err := s.Append(t.Context(), session, transcript.Batch{Entries: []transcript.Entry{e}, Unique: true, Chat: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestReadResultsMakeRoomForUnreadOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const room = 8 << 20
		s, _ := start(t, Config{FS: vfs.NewMem(), Retention: chats, Room: func() transcript.Room { return transcript.Room{Bytes: room} }})
		noise := make([]byte, 20<<10)
		last := make(map[string]transcript.Receipt)
		for job := range 60 {
			for user := range 10 {
				rand.Read(noise)
				session := fmt.Sprint(user)
				last[session] = deliver(t, s, session, job, noise)
				if user > 1 {
					s.MarkRead(t.Context(), session, last[session].At(last[session].Newest))
				}
			}
			time.Sleep(time.Minute)
			if live := s.LiveBytes(); live > room {
				t.Fatalf("the transcripts take %d bytes", live)
			}
		}
		for session, r := range last {
			kept := r.Newest + 1 - r.Oldest
			if unread := session < "2"; unread && kept != 60 || !unread && (kept < 20 || kept > 40) {
				t.Errorf("inbox %s has kept %d of 60 results", session, kept)
			}
		}
		if deliver(t, s, "9", 0, nil).Outcomes[0].Duplicate || !deliver(t, s, "9", 59, nil).Outcomes[0].Duplicate {
			t.Error("the IDs do not follow their entries")
		}
	})
}

func TestEntriesThatCompressWellTakeLittleRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, Config{FS: vfs.NewMem(), Retention: chats, Room: func() transcript.Room { return transcript.Room{Bytes: 2 << 20} }})
		for job := range 40 {
			if r := deliver(t, s, "s", job, make([]byte, 200<<10)); r.Oldest != 1 {
				t.Fatalf("the transcript was trimmed at %d bytes", s.LiveBytes())
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestChatFollowsATTLThatIsSetLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{FS: vfs.NewMem(), Retention: chats}
		s, stop := start(t, cfg)
		deliver(t, s, "s", 1, nil)
		time.Sleep(2 * time.Hour)
		stop()
		cfg.Retention = lasting
		s, stop = start(t, cfg)
		if r := deliver(t, s, "s", 2, nil); r.Newest != 2 {
			t.Errorf("the chat has not lasted: %+v", r)
		}
		time.Sleep(61 * time.Minute)
		stop()
		for _, key := range keysOf(t, cfg.FS) {
			if key[0] == prefixTranscript || key[0] == prefixUser {
				t.Errorf("a key is left: %q", key)
			}
		}
	})
}
