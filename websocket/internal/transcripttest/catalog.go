package transcripttest

import (
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func catalog(s *session) {
	bounds, key := s.append(command("a"), event("b", "a")).Bounds, transcript.KeyOf(s.id)
	want := map[transcript.Key]string{key: s.id}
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

func appending(s *session) {
	keepUntil := time.Now().Add(72 * time.Hour)
	appended := func(id string, keepUntil int64) transcript.Outcome {
		e := event(id, "")
		e.RecordedAt = time.Now().UnixMilli()
		r, err := s.store.Append(s.ctx, s.id, transcript.Batch{Entries: []transcript.Entry{e}, Unique: true, KeepUntil: keepUntil})
		s.equal("the error of an append", err, nil)
		return r.Outcomes[0]
	}
	appended("result", keepUntil.UnixMilli())
	s.equal("a repeat", appended("result", 0), transcript.Outcome{Seq: 1, Duplicate: true})
	for i := range 30 {
		appended(fmt.Sprint(i), 0)
	}
	s.equal("the error of a renewal", s.store.Renew(s.ctx, s.id), nil)
	summary, err := s.store.Stat(s.ctx, transcript.KeyOf(s.id))
	kept, updated := summary.Expires.Sub(keepUntil).Abs() < patience, time.Since(summary.Updated).Abs() < patience
	s.equal("the ID, the expiry and the update", []any{summary.Session, kept, updated, err}, []any{s.id, true, true, nil})
	s.equal("a repeat of a trimmed event is a duplicate", appended("result", 0).Duplicate, false)
}
