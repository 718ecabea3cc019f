package transcripttest

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func newTranscript(s *session) {
	s.equal("bounds before Open", s.read(protocol.Cursor{}, 1).Bounds, transcript.Bounds{})
	state := s.open()
	if state.Epoch == 0 {
		s.Fatal("the epoch is 0")
	}
	s.equal("state", state, transcript.State{Epoch: state.Epoch, Oldest: 1})
	s.equal("second Open", s.open(), state)
	s.equal("bounds after an append", s.append(ack("a")).Bounds, transcript.Bounds{Epoch: state.Epoch, Oldest: 1, Newest: 1})
}

func roundTrip(s *session) {
	entries := []transcript.Entry{command("c\x00é"), ack("c\x00é"), event("e", "c")}
	entries[2].Payload, entries[2].Generation, entries[2].RecordedAt = []byte(`{ "a" : 1.0, "b":"<\u00e9>" }`), 7, 1766689632123
	r := s.append(entries...)
	s.equal("outcomes", r.Outcomes, []transcript.Outcome{{Seq: 1}, {Seq: 2}, {Seq: 3}})
	for i := range entries {
		entries[i].Cursor = r.At(uint64(i + 1))
	}
	s.equal("page", s.read(r.At(0), 10), transcript.Page{Bounds: r.Bounds, Entries: entries})
	s.equal("after the first", s.read(r.At(1), 10).Entries, entries[1:])
	for _, after := range []protocol.Cursor{r.At(3), r.At(math.MaxUint64), {Epoch: r.Epoch - 1}, {Epoch: r.Epoch + 1}} {
		s.equal("after "+after.String(), s.read(after, 10), transcript.Page{Bounds: r.Bounds})
	}
}

func paging(s *session) {
	r := s.append(slices.Repeat([]transcript.Entry{ack("a")}, 30)...)
	s.equal("entries at a limit of 19", len(s.read(r.At(0), 19).Entries), 19)
	large := event("large", "")
	large.Payload = bytes.Repeat([]byte("1"), transcript.PageBytes/2)
	s.append(large, large, large)
	s.equal("large entries", len(s.read(r.At(30), 19).Entries), 2)
}

func separation(s *session) {
	other := *s
	other.id += "c"
	s.append(command("a"), ack("a"))
	r := other.append(command("a"))
	s.equal("the same ID in another session", r.Outcomes, []transcript.Outcome{{Seq: 1}})
	s.equal("its entries", len(other.read(r.At(0), 10).Entries), 1)
}

func concurrentWriters(s *session) {
	const writers, each = 8, 20
	var wg sync.WaitGroup
	placed := make([]string, writers*each+1)
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				id := strconv.Itoa(w*each + i)
				r, err := s.store.Append(s.ctx, s.id, transcript.Batch{Writer: strconv.Itoa(w), Entries: []transcript.Entry{event(id, "")}})
				if err != nil {
					s.Error(err)
					return
				}
				placed[r.Outcomes[0].Seq] = id
			}
		})
	}
	wg.Wait()
	entries := s.read(s.open().At(0), 1000).Entries
	s.equal("entries", len(entries), writers*each)
	for i, e := range entries {
		s.equal("number", e.Cursor.Seq, uint64(i+1))
		s.equal("entry "+e.Cursor.String(), e.MessageID, placed[i+1])
	}
}

func lostTail(s *session) {
	old := s.claim(command("a"), event("e", ""))
	s.equal("epoch for a writer that is current", s.apply(transcript.Batch{Seen: old.At(2)}).Epoch, old.Epoch)
	r := s.apply(transcript.Batch{Seen: old.At(3), Entries: []transcript.Entry{command("a")}})
	if r.Epoch <= old.Epoch {
		s.Fatalf("the epoch went from %d to %d", old.Epoch, r.Epoch)
	}
	s.equal("state", s.open(), transcript.State{Epoch: r.Epoch, Oldest: 1, Newest: 1, Queued: 1})
	s.equal("entries", len(s.read(r.At(0), 10).Entries), 1)
	future := protocol.Cursor{Epoch: r.Epoch + 1e9, Seq: 1}
	s.equal("epoch after a writer has seen a later one", s.apply(transcript.Batch{Seen: future}).Epoch, future.Epoch+1)
}

// watching follows the transcript as a session does: it reads only when woken.
func watching(s *session) {
	woken := make(chan struct{}, 1)
	stop := s.store.Watch(s.id, "follower", func() {
		chans.Notify(woken)
	})
	defer stop()
	for range 20 {
		if _, err := s.store.Append(s.ctx, s.id, transcript.Batch{Writer: "follower", Entries: []transcript.Entry{ack("own")}}); err != nil {
			s.Fatal(err)
		}
		s.apply(transcript.Batch{Informed: "follower", Entries: []transcript.Entry{event("informed", "")}})
		r := s.append(event("e", ""))
		for seen := false; !seen; seen = len(s.read(r.At(r.Newest-1), 1).Entries) == 1 {
			select {
			case <-woken:
			case <-s.ctx.Done():
				s.Fatalf("not woken for entry %d", r.Newest)
			}
		}
	}
}

func trimming(s *session) {
	s.claim(command("claimed"))
	s.append(command("queued"))
	var r transcript.Receipt
	for range 50 {
		r = s.append(slices.Repeat([]transcript.Entry{event("e", "")}, 10)...)
	}
	if kept := r.Newest + 1 - r.Oldest; r.Newest != 502 || kept < 10 || kept > 200 {
		s.Fatalf("bounds are %+v, want the last 10 to 200 of 502", r.Bounds)
	}
	s.equal("first entry after a trimmed cursor", s.read(r.At(1), 1).Entries[0].Cursor, r.At(r.Oldest))
	s.equal("state", s.open(), transcript.State{Bounds: r.Bounds, Queued: 1})
	r = s.claim(command("claimed"))
	s.equal("a trimmed command's ID", r.Outcomes, []transcript.Outcome{{Seq: 503}})
	s.equal("claimed", ids(r.Claimed), "queued")
}

func trimmingByBytes(s *session) {
	large := event("e", "")
	large.Payload = bytes.Repeat([]byte("1"), 30<<10)
	other := func() transcript.Receipt {
		r, err := s.store.Append(s.ctx, s.id, transcript.Batch{Writer: "other", Entries: []transcript.Entry{large}})
		s.equal("error", err, nil)
		return r
	}
	s.claim(command("forwarded"), large)
	s.append(command("queued"))
	s.equal("oldest entry while a command is queued", s.append(large, large, large, large).Oldest, uint64(3))
	s.equal("claimed", ids(s.claim().Claimed), "queued")
	s.equal("oldest entry before the writer has read its claim", other().Oldest, uint64(3))
	r := s.append(large)
	if kept := r.Newest + 1 - r.Oldest; kept < 2 || kept > 3 || r.MaxBytes != 100<<10 {
		s.Fatalf("the receipt is %+v, want the last 2 or 3 entries", r)
	}
	s.equal("a cursor before a trimmed event is covered", r.Covers(r.At(3)), false)
	s.equal("a trimmed command's ID", s.claim(command("forwarded")).Outcomes, []transcript.Outcome{{Seq: 1, Duplicate: true, Unanswered: true}})
	large.Payload = bytes.Repeat([]byte("1"), 200<<10)
	r = s.append(large)
	s.equal("entries after one above the limit", len(s.read(r.At(0), 10).Entries), 1)
}

func expiry(s *session) {
	old := s.claim(command("a"))
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for s.read(old.At(0), 1).Epoch != 0 { // fails at the context's deadline
		<-tick.C
	}
	s.equal("the expired transcript in the list", s.listAll()[transcript.KeyOf(s.id)], transcript.Summary{})
	state := s.open()
	if state.Epoch <= old.Epoch {
		s.Fatalf("the epoch went from %d to %d", old.Epoch, state.Epoch)
	}
	s.equal("state", state, transcript.State{Epoch: state.Epoch, Oldest: 1})
	s.equal("the old ID", s.append(command("a")).Outcomes, []transcript.Outcome{{Seq: 1}})
}
