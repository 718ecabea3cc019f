package valkeylog

import (
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// limitAt appends an event with the clock at now, in milliseconds, and returns the size limit that the script applied.
func limitAt(t *testing.T, s *Store, session string, now int64, text string) int64 {
	t.Helper()
	return mustSend(t, s, session, callAt(t, s, session, batch(event("e", text)), time.UnixMilli(now))).MaxBytes
}

// Each case doubles maxmemory between two appends, so the second one's limit shows whether it has checked the memory.
func TestOnlySmallBatchesSkipTheMemoryCheckAndOnlyBriefly(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting)
	const start = 1_800_000_000_000
	for _, tt := range []struct {
		name      string
		otherData int
		after     int64
		text      string
		checks    bool
	}{
		{name: "soon", after: 99},
		{name: "later", after: 100, checks: true},
		{name: "the clock was set back", after: -100, checks: true},
		{name: "large", after: 1, text: kilobytes(1), checks: true},
		{name: "half is in use", otherData: maxMemory / 2, after: 1, checks: true},
	} {
		server.Do("CONFIG", "SET", "maxmemory", strconv.Itoa(maxMemory))
		server.Do("SETRANGE", "other", strconv.Itoa(tt.otherData), "x")
		first := limitAt(t, s, tt.name, start, "")
		server.Do("CONFIG", "SET", "maxmemory", strconv.Itoa(2*maxMemory))
		want := first
		if tt.checks {
			want = 2 * maxMemory / 8
		}
		if got := limitAt(t, s, tt.name, start+tt.after, tt.text); got != want || first == 0 {
			t.Errorf("%s: the limit is %d after %d, want %d", tt.name, got, first, want)
		}
	}
}

func TestAppendsWithoutAWriterShareAMemoryCheck(t *testing.T) {
	server := startSmall(t)
	s := startWith(t, server.URL(), lasting)
	limit := func(text string) int64 {
		return mustAppend(t, s, "s", transcript.Batch{Entries: []transcript.Entry{event("e", text)}}).MaxBytes
	}
	first := limit("")
	s.room.Load().until = time.Now().Add(time.Hour) // however slow the machine is
	server.Do("SETRANGE", "other", strconv.Itoa(maxMemory*5/8), "x")
	if got := limit(""); got != first || s.room.Load() == nil {
		t.Errorf("a small append has checked the memory, or its limit is %d after %d", got, first)
	}
	if limit(kilobytes(1)); s.room.Load() != nil {
		t.Error("a large append has not found that half of the memory is in use")
	}
}
