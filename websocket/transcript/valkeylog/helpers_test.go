package valkeylog

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// startWith is start for a store with encryption keys.
func startWith(t *testing.T, url string, r transcript.Retention, keys ...string) *Store {
	l, err := link.New(link.Config{URL: url, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Link: l, Prefix: "aqueduct:ws:", Retention: r, Shards: 1, Keys: strings.Join(keys, ",")})
	done := make(chan error)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { <-done; l.Close() })
	return s
}

func command(id, text string) transcript.Entry {
	return transcript.Entry{Direction: transcript.FromClient, Type: protocol.TypeCommand, MessageID: id, Payload: []byte(`"` + text + `"`)}
}

func event(id, text string) transcript.Entry {
	return transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: id, Payload: []byte(`"` + text + `"`)}
}

func kilobytes(n int) string { return strings.Repeat("x", n<<10) }

func batch(entries ...transcript.Entry) transcript.Batch {
	return transcript.Batch{Writer: "w", Entries: entries}
}

func claim(entries ...transcript.Entry) transcript.Batch {
	return transcript.Batch{Writer: "w", Entries: entries, Claim: true}
}

func mustAppend(t *testing.T, s *Store, session string, b transcript.Batch) transcript.Receipt {
	t.Helper()
	r, err := s.Append(t.Context(), session, b)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func mustOpen(t *testing.T, s *Store, session string) transcript.State {
	t.Helper()
	state, err := s.Open(t.Context(), session)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// payloads returns the first page of a transcript as one string.
func payloads(t *testing.T, s *Store, session string) (joined string) {
	t.Helper()
	page, err := s.Read(t.Context(), session, mustOpen(t, s, session).At(0), 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range page.Entries {
		joined += string(e.Payload)
	}
	return joined
}

// runUntilStopped calls run until stop is called or the test ends.
func runUntilStopped(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(stop)
	return stop
}
