package valkeylog

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/internal/transcripttest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const maxMemory = 16 << 20

func startSmall(t *testing.T, args ...string) *valkeytest.Server {
	t.Parallel()
	return valkeytest.Start(t, append(args, "--maxmemory", strconv.Itoa(maxMemory))...)
}

// appendWhenRoom repeats an append for which there is no room, as a session does.
func appendWhenRoom(t *testing.T, s *Store, session string, b transcript.Batch) (r transcript.Receipt) {
	t.Helper()
	valkeytest.Until(t, func() (err error) {
		r, err = s.Append(t.Context(), session, b)
		return err
	})
	return r
}

func usedMemory(server *valkeytest.Server) int64 {
	used, _ := server.Do("EVAL", memoryLua+"return (memory())", "0").AsInt64()
	return used
}

func TestMaxBytes(t *testing.T) {
	server := startSmall(t)
	transcripttest.RunMaxBytes(t, func(t *testing.T, r transcript.Retention) transcript.Store { return startWith(t, server.URL(), r) })
}

func TestOneTranscriptKeepsAnEighthOfMaxmemory(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting, newKey)
	var r transcript.Receipt
	for range 250 {
		r = mustAppend(t, s, "s", batch(event("e", kilobytes(100))))
	}
	if kept := r.Newest + 1 - r.Oldest; kept < 18 || kept > 20 || r.MaxBytes != maxMemory/8 || r.Covers(r.At(1)) {
		t.Errorf("the receipt is %+v", r)
	}
}

func TestManyTranscriptsLeaveRoomAndTheOldestAreTrimmed(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting, newKey)
	mustAppend(t, s, "waiting", batch(command("c", "not yet forwarded")))
	first := mustAppend(t, s, "first", batch(event("e", kilobytes(300))))
	for i := range 80 {
		e := event("e", kilobytes(300))
		e.RecordedAt = int64(i + 1)
		appendWhenRoom(t, s, strconv.Itoa(i), batch(e))
		if used := usedMemory(server); used > maxMemory*7/8 {
			t.Fatalf("Valkey uses %d bytes", used)
		}
	}
	valkeytest.Until(t, func() error {
		if used := usedMemory(server); used > maxMemory/2 {
			return fmt.Errorf("Valkey uses %d bytes", used)
		}
		return nil
	})
	if state := mustOpen(t, s, "first"); state.Covers(first.At(0)) || !state.Covers(first.At(1)) {
		t.Errorf("a client that lacks the trimmed entry must get a gap, and one that has it must not: %+v", state)
	}
	if r := mustAppend(t, s, "first", batch(event("e", ""))); r.At(r.Newest) != first.At(2) {
		t.Errorf("the emptied transcript continues with %+v", r)
	}
	if got := payloads(t, s, "waiting"); got != `"not yet forwarded"` {
		t.Errorf("the queued command is %s", got)
	}
	if len(payloads(t, s, "79")) < 300<<10 {
		t.Error("the latest transcript was trimmed")
	}
}

func TestOnlyAnEmptyTranscriptIsDeletedWhole(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting, newKey)
	mustAppend(t, s, "s", claim(command("c", "")))
	keys := s.keysOf(transcript.KeyOf("s"))
	for _, c := range []transcript.Cut{{Whole: true}, {First: 1}, {Whole: true}} {
		if n, _ := server.Do("EXISTS", keys[4]).AsInt64(); n != 1 {
			t.Fatal("a transcript with an entry was deleted")
		}
		c.Key, c.Before = transcript.KeyOf("s"), time.Now().Add(time.Hour).UnixMilli()
		u, err := s.applyCut(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		if c.First == 1 && (u.Bytes != 0 || payloads(t, s, "s") != "") {
			t.Errorf("the emptied transcript has %+v", u)
		}
	}
	if n, _ := server.Do(append([]string{"EXISTS"}, keys...)...).AsInt64(); n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

func TestQueuedCommandsCannotFillValkeyAndCanStillBeClaimed(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting)
	var err error
	for i := 0; err == nil; i++ {
		_, err = s.Append(t.Context(), strconv.Itoa(i), batch(command("c", kilobytes(200))))
	}
	if used := usedMemory(server); !errors.Is(err, transcript.ErrFull) || used > maxMemory*7/8 {
		t.Fatalf("Valkey uses %d bytes, and the error is %v", used, err)
	}
	if s.LastFull().Unix() == 0 {
		t.Error("the store does not report the rejection")
	}
	mustAppend(t, s, "small", batch(event("e", "")))
	if r := mustAppend(t, s, "0", claim()); len(r.Claimed) != 1 || len(payloads(t, s, "0")) < 200<<10 {
		t.Errorf("the receipt is %+v", r)
	}
}

func TestValkeyThatEvictsOrDeniesInfoStillRecords(t *testing.T) {
	for name, setup := range map[string][]string{
		"evicts":      {"CONFIG", "SET", "maxmemory-policy", "allkeys-lru"},
		"denies INFO": {"ACL", "SETUSER", "default", "-info"},
	} {
		t.Run(name, func(t *testing.T) {
			server := startSmall(t)
			for i := range 110 {
				server.Do("SETRANGE", strconv.Itoa(i), "110000", "x")
			}
			server.Do(setup...)
			s := startWith(t, server.URL(), transcript.Retention{MaxEntries: 100, MaxBytes: 1000, TTL: time.Hour})
			mustOpen(t, s, "s")
			mustAppend(t, s, "s", batch(event("e", kilobytes(50))))
			if r := mustAppend(t, s, "s", batch(event("e", kilobytes(50)))); r.Oldest != 2 {
				t.Errorf("the receipt is %+v", r)
			}
		})
	}
}

func TestTranscriptOfAnEarlierReleaseIsTrimmedByBytes(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting)
	server.Do("HSET", s.keysOf(transcript.KeyOf("s"))[1], "epoch", "7", "newest", "30", "claimed", "0")
	for i := range 30 {
		server.Do("XADD", streamOfS, fmt.Sprint("7-", i+1), "direction", "backend", "type", "event", "message_id", "e", "caused_by", "",
			"payload", kilobytes(100), "generation", "1", "recorded_at", "1")
	}
	mustAppend(t, s, "s", batch(event("e", "")))
	if r := mustAppend(t, s, "s", batch(event("e", ""))); r.Epoch != 7 || r.Newest != 32 || r.Oldest < 10 || r.Oldest > 20 {
		t.Errorf("the receipt is %+v", r)
	}
}
