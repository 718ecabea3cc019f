// Package transcripttest is the conformance suite of transcript.Store.
package transcripttest

import (
	"context"
	"crypto/rand"
	"reflect"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// patience bounds each wait for a store.
const patience = time.Minute

// Open returns a running store with a retention. It stops the store when the test ends.
type Open func(t *testing.T, r transcript.Retention) transcript.Store

// Run checks a store against the contract. It runs in real time, and takes a few seconds because transcripts must expire.
func Run(t *testing.T, open Open) {
	lasting := transcript.Retention{MaxEntries: 1000, TTL: time.Hour}
	for _, c := range []struct {
		name      string
		retention transcript.Retention
		check     func(*session)
	}{
		{"a new transcript is empty and keeps its epoch", lasting, newTranscript},
		{"entries are read back unchanged and in order", lasting, roundTrip},
		{"a read stops at its limit and at the page size", lasting, paging},
		{"sessions are separate", lasting, separation},
		{"concurrent writers leave no hole", lasting, concurrentWriters},
		{"a command is recorded once", lasting, duplicates},
		{"queued commands are claimed once and in order", lasting, claiming},
		{"answers and reports settle commands", lasting, settling},
		{"a lost tail starts a new epoch", lasting, lostTail},
		{"a lost tail is marked on request", lasting, markedTail},
		{"a swap makes a batch conditional", lasting, swapping},
		{"unique batches drop repeated backend messages", lasting, uniqueness},
		{"a cursor before trimmed commands is covered", transcript.Retention{MaxEntries: 10, TTL: time.Hour}, trimmedCommands},
		{"watchers are woken by other writers", lasting, watching},
		{"a job is live until its result", lasting, liveJobs},
		{"a catalog lists and reads transcripts", lasting, catalog},
		{"a transcript is deleted with its commands", lasting, deletion},
		{"old entries are trimmed with their commands", transcript.Retention{MaxEntries: 10, TTL: time.Hour}, trimming},
		{"appended events keep a transcript, and their IDs go with them", transcript.Retention{MaxEntries: 10, TTL: time.Hour}, appending},
		{"a chat exceeds the limits", small(transcript.ChatRetention{TTL: chatTTL, AnyNumber: true, AnySize: true}), chatsLast},
		{"a chat keeps an exact number and time", small(transcript.ChatRetention{AnySize: true}), chatsKeepExactLimits},
		{"a chat keeps an exact size", small(transcript.ChatRetention{AnyNumber: true}), chatsKeepAnExactSize},
		{"a user's transcripts are listed without the others", lasting, userIndex},
		{"a transcript expires", transcript.Retention{MaxEntries: 10, TTL: time.Second}, expiry},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			c.check(&session{T: t, ctx: ctx, store: open(t, c.retention), id: rand.Text()})
		})
	}
}

// RunMaxBytes checks a store that also implements Retention.MaxBytes.
func RunMaxBytes(t *testing.T, open Open) {
	store := open(t, transcript.Retention{MaxEntries: 1000, MaxBytes: 100 << 10, TTL: time.Hour})
	trimmingByBytes(&session{T: t, ctx: t.Context(), store: store, id: rand.Text()})
}

// session is one session of the store under test. Its methods fail the test on an error.
type session struct {
	*testing.T
	ctx   context.Context
	store transcript.Store
	id    string
}

func (s *session) open() transcript.State {
	s.Helper()
	state, err := s.store.Open(s.ctx, s.id)
	if err != nil {
		s.Fatal(err)
	}
	return state
}

func (s *session) apply(b transcript.Batch) transcript.Receipt {
	s.Helper()
	b.Writer = "writer"
	r, err := s.store.Append(s.ctx, s.id, b)
	if err != nil {
		s.Fatal(err)
	}
	return r
}

func (s *session) append(entries ...transcript.Entry) transcript.Receipt {
	s.Helper()
	return s.apply(transcript.Batch{Entries: entries})
}

func (s *session) claim(entries ...transcript.Entry) transcript.Receipt {
	s.Helper()
	return s.apply(transcript.Batch{Entries: entries, Claim: true})
}

func (s *session) read(after protocol.Cursor, limit int) transcript.Page {
	s.Helper()
	page, err := s.store.Read(s.ctx, s.id, after, limit)
	if err != nil {
		s.Fatal(err)
	}
	return page
}

func (s *session) equal(what string, got, want any) {
	s.Helper()
	if !reflect.DeepEqual(got, want) {
		s.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

func command(id string) transcript.Entry {
	return transcript.Entry{Direction: transcript.FromClient, Type: protocol.TypeCommand, MessageID: id, Payload: []byte("{}")}
}

func ack(id string) transcript.Entry {
	return transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeAck, MessageID: id}
}

func event(id, causedBy string) transcript.Entry {
	return transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: id, CausedBy: causedBy, Payload: []byte("1")}
}

func ids(commands []transcript.Command) string {
	var joined []byte
	for _, c := range commands {
		joined = append(joined, c.MessageID...)
	}
	return string(joined)
}
