package console_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// storeWithSessions returns the setting DB_PATH for a store with a trimmed session, whose ID is markup, and a short one.
func storeWithSessions(t *testing.T) string {
	dir := t.TempDir()
	store := pebblelog.New(pebblelog.Config{Dir: filepath.Join(dir, "websocket"), Retention: transcript.Retention{MaxEntries: 104, TTL: 24 * time.Hour}})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- store.Run(ctx) }()
	var entries []transcript.Entry
	for i := range 50 {
		id := fmt.Sprint("c", i)
		entries = append(entries,
			transcript.Entry{Direction: transcript.FromClient, Type: "command", MessageID: id, Payload: fmt.Appendf(nil, "%q", markup)},
			transcript.Entry{Direction: transcript.FromBackend, Type: "ack", MessageID: id},
			transcript.Entry{Direction: transcript.FromBackend, Type: "event", MessageID: "e" + id, CausedBy: id, Payload: []byte("[9007199254740993,\"\u202e\"]")})
	}
	entries = append(entries, transcript.Entry{Direction: transcript.FromBackend, Type: "future_type", Payload: []byte(`{"reason":"unknown"}`)})
	for i := range entries {
		entries[i].RecordedAt = time.Now().UnixMilli()
	}
	_, err := store.Append(ctx, "unnamed", transcript.Batch{Entries: entries[:3]})
	check(t, err)
	_, err = store.Open(ctx, markup)
	check(t, err)
	_, err = store.Append(ctx, markup, transcript.Batch{Entries: entries})
	check(t, err)
	stop()
	check(t, <-done)
	return "DB_PATH=" + dir
}

// browseSessions reads the sessions of storeWithSessions.
func (p page) browseSessions() {
	p.t.Helper()
	// The default limit depends on the machine's memory and file descriptors.
	p.inspect("websockets", "#/websockets", "Backend connections", "of at most ", markup, "47 trimmed", "unnamed", "2 sessions")
	p.press(fmt.Sprintf(`a[href*="%s"]`, transcript.KeyOf(markup)))
	p.see("The store has trimmed 47 earlier messages", "100 of 104 messages", `[9007199254740993,"\u{202e}"]`)
	p.press("footer a") // Newer
	p.see("4 of 104 messages")
	p.inspect("session", evaluate[string](p, "location.hash"), "1 unusual record")
	p.waitFor(`document.querySelector(".unusual")?.innerText === "future_type" && !document.querySelector("main img, main script")`)
	p.visit("#/websockets/session?session_id=unnamed")
	p.see("3 of 3 messages")
	p.visit("#/websockets/session?session_id=unknown")
	p.see("No transcript to show")
}
