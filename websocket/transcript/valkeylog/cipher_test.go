package valkeylog

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/internal/transcripttest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var oldKey, newKey = strings.Repeat("o", 32), strings.Repeat("n", 32)

func TestConformanceWithEncryption(t *testing.T) {
	t.Parallel()
	server := valkeytest.StartCluster(t)
	transcripttest.Run(t, func(t *testing.T, r transcript.Retention) transcript.Store {
		return startWith(t, server.URL(), r, newKey)
	})
}

func swapped(b transcript.Batch, from, to string) transcript.Batch {
	b.Writer, b.Swap = rand.Text(), &transcript.Swap{Old: from, New: to} // each store numbers the appends of its own writers
	return b
}

func TestValkeyHoldsNoReadableContent(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t, "--rdbcompression", "no")
	s := startWith(t, server.URL(), lasting, newKey)
	mustOpen(t, s, "secret session")
	mustAppend(t, s, "secret session", swapped(batch(command("c", "secret prompt"), event("visible ID", "secret reply")), "", "secret reason"))
	keys, _ := server.Do("KEYS", "*").AsStrSlice()
	var all string
	for _, key := range keys {
		dump, _ := server.Do("DUMP", key).ToString()
		all += key + dump
	}
	if strings.Contains(all, "secret") || !strings.Contains(all, "visible ID") {
		t.Errorf("Valkey holds %q", all)
	}
}

func TestPlainTranscriptContinuesThroughAChangeOfKeys(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	var want, connections string
	for i, keys := range [][]string{nil, {oldKey}, {oldKey, newKey}, {newKey, oldKey}} {
		s, text := startWith(t, server.URL(), lasting, keys...), fmt.Sprint(i)
		if state := mustOpen(t, s, "s"); state.Connections != connections || state.Queued != i {
			t.Errorf("with the keys %q the state is %+v", keys, state)
		}
		mustAppend(t, s, "s", swapped(batch(command(text, text)), connections, text))
		want, connections = want+`"`+text+`"`, text
		if got := payloads(t, s, "s"); got != want {
			t.Errorf("with the keys %q the payloads are %s, want %s", keys, got, want)
		}
	}

	s := startWith(t, server.URL(), lasting, newKey)
	expectMissingKey(t, s) // for the queued commands
	r := mustAppend(t, startWith(t, server.URL(), lasting, newKey, oldKey), "s", transcript.Batch{Writer: "other", Claim: true})
	if len(r.Claimed) != 4 {
		t.Errorf("claimed %v", r.Claimed)
	}
	if page, err := s.Read(t.Context(), "s", mustOpen(t, s, "s").At(3), 10); err != nil || len(page.Entries) != 1 {
		t.Errorf("the entries of the new key are %+v, %v", page, err)
	}
	if page, err := s.Read(t.Context(), "s", r.At(0), 10); len(page.Entries) > 0 || !strings.Contains(fmt.Sprint(err), "lacks the key") {
		t.Errorf("the entries of the removed key are %+v, %v", page, err)
	}
	expectMissingKey(t, startWith(t, server.URL(), lasting))
}

func expectMissingKey(t *testing.T, s *Store) {
	t.Helper()
	_, opening := s.Open(t.Context(), "s")
	_, claiming := s.Append(t.Context(), "s", transcript.Batch{Writer: "without the key", Claim: true})
	for _, err := range []error{opening, claiming} {
		if !strings.Contains(fmt.Sprint(err), "AQUIFER_REPLICATION_KEYS lacks the key with the ID") {
			t.Errorf("the error is %v", err)
		}
	}
	if page, _, err := s.List(t.Context(), "", 10); err != nil || len(page) != 1 {
		t.Errorf("the list is %+v, %v", page, err)
	}
}

func TestEarlierReleaseOpensOnlyPlainTranscripts(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	source, err := os.ReadFile("testdata/released_open.lua")
	if err != nil {
		t.Fatal(err)
	}
	s := startWith(t, server.URL(), lasting)
	withJumps := "local reply = (function() " + string(source) + " end)() table.insert(reply[1], '') reply[5] = 0 return reply" // for decodeState
	released := call{script: valkey.NewLuaScript(withJumps), keys: s.keysOf(transcript.KeyOf("s"))[:3], args: []string{"1", "60000", "s"}}
	mustAppend(t, s, "s", batch(command("c", "plain")))
	want := mustOpen(t, s, "s")
	reply, err := s.attempt(t.Context(), released)
	if got, _ := decodeState(reply, cipher{}); err != nil || got.Bounds != want.Bounds || got.Queued != 1 {
		t.Errorf("the plain transcript is %+v, %v", got, err)
	}
	s = startWith(t, server.URL(), lasting, newKey)
	mustOpen(t, s, "s")
	if _, err := s.attempt(t.Context(), released); !strings.Contains(fmt.Sprint(err), "WRONGTYPE") {
		t.Errorf("the error for the encrypted transcript is %v", err)
	}
	if got := mustOpen(t, s, "s"); got.Bounds != want.Bounds || got.Queued != 1 {
		t.Errorf("afterwards the state is %+v", got)
	}
}

func TestExpiredTranscriptsLeaveNoKey(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	for _, keys := range [][]string{nil, {newKey}} {
		s, id := startWith(t, server.URL(), transcript.Retention{MaxEntries: 2, TTL: time.Second}, keys...), fmt.Sprint(len(keys))
		mustOpen(t, s, "only opened "+id)
		for _, session := range []string{"becomes encrypted", "own " + id} {
			mustOpen(t, s, session)
			mustAppend(t, s, session, transcript.Batch{Writer: id, Entries: []transcript.Entry{command("a"+id, ""), event("e", ""), event("f", "")}})
			mustAppend(t, s, session, transcript.Batch{Writer: id, Claim: true})
		}
	}
	keys, _ := server.Do("KEYS", "*").AsStrSlice()
	for _, key := range keys {
		longest := time.Second
		if strings.Contains(key, ":user:") {
			longest = indexMargin + 2*time.Second
		}
		if ttl, _ := server.Do("PTTL", key).AsInt64(); ttl == -1 || (ttl > longest.Milliseconds() && key != "aqueduct:ws:indexed") {
			t.Errorf("the key %s has the TTL %d ms", key, ttl)
		}
	}
}
