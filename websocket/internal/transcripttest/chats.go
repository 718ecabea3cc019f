package transcripttest

import (
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const chatTTL = 30 * 24 * time.Hour

// small has limits that chats exceeds.
func small(chats transcript.ChatRetention) transcript.Retention {
	return transcript.Retention{MaxEntries: 10, MaxBytes: 4000, TTL: time.Hour, Chats: chats}
}

// fill records 200 events, of which only the first may make the transcript a chat. It returns how many are kept, and
// for how many hours.
func (s *session) fill(chat bool) (entries uint64, hours time.Duration) {
	for i := range 200 {
		e := event(fmt.Sprint(i), "")
		e.Payload, e.RecordedAt = fmt.Appendf(nil, "%040d", i), time.Now().UnixMilli()
		s.apply(transcript.Batch{Entries: []transcript.Entry{e}, Chat: chat && i == 0})
	}
	s.equal("the error of a renewal", s.store.Renew(s.ctx, s.id), nil)
	summary, err := s.store.Stat(s.ctx, transcript.KeyOf(s.id))
	s.equal("the update and the error", []any{time.Since(summary.Updated).Abs() < patience, err}, []any{true, nil})
	return summary.Newest + 1 - summary.Oldest, time.Until(summary.Expires).Round(time.Hour)
}

func chatsLast(s *session) {
	entries, life := s.fill(true)
	s.equal("a chat's entries and life", []any{entries, life}, []any{uint64(200), chatTTL})
	s.id += " other"
	entries, life = s.fill(false)
	s.equal("another session's entries and life", []any{entries < 20, life}, []any{true, time.Hour})
}

func chatsKeepExactLimits(s *session) {
	entries, life := s.fill(true)
	s.equal("the entries and the life", []any{entries < 20, life}, []any{true, time.Hour})
}

func chatsKeepAnExactSize(s *session) {
	entries, _ := s.fill(true)
	s.equal("the entries", entries > 20 && entries < 70, true)
}

// listUser returns the sorted IDs in the pages of a user.
func (s *session) listUser(user string) (ids []string) {
	for cursor, first := "", true; first || cursor != ""; first = false {
		page, next, err := s.store.ListUser(s.ctx, user, cursor, 2)
		s.equal("the error of ListUser", err, nil)
		for _, summary := range page {
			ids = append(ids, summary.Session)
		}
		cursor = next
	}
	slices.Sort(ids)
	return ids
}

// await fails unless got returns want within the patience, because a store may index in the background.
func (s *session) await(what string, got func() any, want any) {
	s.Helper()
	for s.ctx.Err() == nil && fmt.Sprint(got()) != fmt.Sprint(want) {
		ctxtime.Sleep(s.ctx, 10*time.Millisecond)
	}
	s.equal(what, fmt.Sprint(got()), fmt.Sprint(want))
}

func userIndex(s *session) {
	user, own := s.id, *s
	var want []string
	for i := range 5 {
		own.id = sitesession.Address{Route: []string{"", "chat"}[i%2], User: user, Name: fmt.Sprint(i)}.ID()
		if want = append(want, own.id); i < 3 {
			own.open()
		} else {
			own.append(event("e", ""))
		}
	}
	slices.Sort(want)
	own.id = sitesession.Address{User: user + " other", Name: "0"}.ID()
	own.open()
	s.open()
	s.await("the user's sessions", func() any { return s.listUser(user) }, want)
	s.await("whether there is an unattributed one", func() any {
		n, err := s.store.CountUnattributed(s.ctx)
		return n > 0 && err == nil
	}, true)

	s.equal("the error of Delete", s.store.Delete(s.ctx, transcript.KeyOf(want[0])), nil)
	s.equal("the sessions after a deletion", s.listUser(user), want[1:])
	own.id = want[0]
	own.apply(transcript.Batch{Entries: []transcript.Entry{event("e", "")}, Seen: transcript.Bounds{Epoch: 1}.At(1)})
	s.await("the sessions after a socket has written again", func() any { return s.listUser(user) }, want)
}
