package transcripttest

import (
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func catalog(s *session) {
	// Only Open records the ID, so this transcript is like one of v0.2.0.
	bounds, key := s.append(command("a"), event("b", "a")).Bounds, transcript.KeyOf(s.id)
	want := map[transcript.Key]string{key: ""}
	for i := range 20 {
		other := *s
		other.id = fmt.Sprint(s.id, "/*\xff", i)
		other.open()
		want[transcript.KeyOf(other.id)] = other.id
	}
	listed := s.listAll()
	for k, id := range want {
		s.equal("the listed key and ID", []any{listed[k].Key, listed[k].Session}, []any{k, id})
	}
	s.equal("the listed bounds", listed[key].Bounds, bounds)
	s.equal("the time from update to expiry", listed[key].Expires.Sub(listed[key].Updated), time.Hour)
	page, err := s.store.ReadKey(s.ctx, key, bounds.At(1), 10)
	s.equal("the page of a key", []any{page.Bounds, len(page.Entries), err}, []any{bounds, 1, nil})

	s.open()
	summary, err := s.store.Stat(s.ctx, key)
	s.equal("the summary after Open", []any{summary.Session, summary.Bounds, err}, []any{s.id, bounds, nil})
	summary, err = s.store.Stat(s.ctx, transcript.KeyOf(s.id+" unknown"))
	s.equal("the summary of an unknown session", []any{summary.Bounds, err}, []any{transcript.Bounds{}, nil})
	_, _, err = s.store.List(s.ctx, "nonsense", 1)
	s.equal("an invalid cursor is ErrListCursor", errors.Is(err, transcript.ErrListCursor), true)
}

func (s *session) listAll() map[transcript.Key]transcript.Summary {
	const limit = 8
	listed := map[transcript.Key]transcript.Summary{}
	for cursor := ""; ; {
		page, next, err := s.store.List(s.ctx, cursor, limit)
		if err != nil || len(page) > 2*limit {
			s.Fatalf("List returned %d transcripts for a limit of %d, and the error %v", len(page), limit, err)
		}
		for _, summary := range page {
			listed[summary.Key] = summary
		}
		if cursor = next; cursor == "" {
			return listed
		}
	}
}

func deletion(s *session) {
	other, key := *s, transcript.KeyOf(s.id)
	other.id += " other"
	other.append(command("a"))
	s.append(command("a"), event("b", ""))
	for range 2 {
		s.equal("the error of Delete", s.store.Delete(s.ctx, key), nil)
	}
	s.equal("the listed bounds", s.listAll()[key].Bounds, transcript.Bounds{})
	s.equal("the outcomes of a deleted command", s.append(command("a")).Outcomes, []transcript.Outcome{{Seq: 1}})
	s.equal("another session's queued commands", other.open().Queued, 1)
}
