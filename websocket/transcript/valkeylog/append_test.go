package valkeylog

import (
	"context"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// callAt returns the call of an append with a timeout of 5 s, from a node whose clock shows now.
func callAt(t *testing.T, s *Store, session string, b transcript.Batch, now time.Time) call {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	w := s.writerOf(writerID{session, b.Writer})
	a, _ := s.prepare(ctx, w, b)
	c, _ := s.appendCall(w, &a, now)
	return c
}

// mustSend sends the call of a batch with one entry.
func mustSend(t *testing.T, s *Store, session string, c call) transcript.Receipt {
	t.Helper()
	r, err := s.send(t.Context(), s.writerOf(writerID{session, "w"}), c, new(batch(event("e", ""))), transcript.Receipt{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// appendUnhurried appends with a permit that has not expired, however slow the machine is.
func appendUnhurried(t *testing.T, s *Store, session string, b transcript.Batch) (transcript.Receipt, error) {
	s.writerOf(writerID{session, b.Writer}).permit.until = time.Now().Add(time.Hour)
	return s.Append(t.Context(), session, b)
}

func TestRoutineAppendWhoseReplyIsLostIsRecordedOnce(t *testing.T) {
	t.Parallel()
	s := startWith(t, valkeytest.Start(t).URL(), lasting)
	s.routine = valkey.NewLuaScript("(function() " + routineLua + " end)() return redis.error_reply('ERR lost')")
	defer s.Watch("s", "w", func() {})()
	b := claim(event("e", "2"))
	b.Seen = mustAppend(t, s, "s", claim(event("e", "1"))).At(1)
	r, err := appendUnhurried(t, s, "s", b)
	if got := payloads(t, s, "s"); err != nil || r.Outcomes[0].Seq != 2 || got != `"1""2"` || s.failedAt.Load() == 0 {
		t.Errorf("the transcript is %s after %+v (%v)", got, r, err)
	}
}

func TestAttemptNeverOutlivesItsReceipt(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := startWith(t, server.URL(), lasting)
	late := callAt(t, s, "s", batch(event("e", "once")), time.Now().Add(-72*time.Second))
	mustSend(t, s, "s", late) // as from a node whose clock is behind
	server.Do("DEL", late.keys[5])
	if _, err := s.attempt(t.Context(), late); err != nil || payloads(t, s, "s") != `"once"` {
		t.Errorf("the transcript is %s (%v)", payloads(t, s, "s"), err)
	}
	mustSend(t, s, "s", callAt(t, s, "s", batch(event("e", "")), time.Now().Add(time.Hour)))
	if ttl, _ := server.Do("TTL", late.keys[5]).AsInt64(); ttl < 3000 {
		t.Errorf("the receipt of a node whose clock is an hour ahead lasts %d s", ttl)
	}
}

func randomBatch(random *rand.Rand, connections string, swaps bool) transcript.Batch {
	id := func() string { return strconv.Itoa(random.IntN(30)) }
	b := transcript.Batch{Writer: "w", Claim: random.IntN(15) > 0, Unique: random.IntN(4) == 0, Reported: []string{id()}[:random.IntN(2)]}
	if random.IntN(15) == 0 {
		b.Writer = "other"
	}
	switch n := random.IntN(30); {
	case n == 0:
		b.Swap = &transcript.Swap{Old: connections, New: id()}
	case n == 1:
		b.Swap = &transcript.Swap{Old: "stale", New: "stale"}
	case swaps:
		b.Swap = &transcript.Swap{Old: connections, New: connections}
	}
	for range 1 + random.IntN(3) {
		answer := event(id(), strings.Repeat("x", random.IntN(200)))
		answer.CausedBy = id()
		ack := transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeAck, MessageID: id()}
		b.Entries = append(b.Entries, []transcript.Entry{command(id(), ""), ack, answer}[random.IntN(3)])
	}
	return b
}

func TestRoutineAppendsSkipTheChecksWithTheSameResults(t *testing.T) {
	t.Parallel()
	const batches = 200
	for _, keys := range []string{"", strings.Repeat("k", 32)} {
		server := valkeytest.Start(t)
		s := startWith(t, server.URL(), transcript.Retention{MaxEntries: 80, MaxBytes: 9000, TTL: time.Hour}, keys)
		t.Cleanup(s.Watch("routine", "w", func() {}))
		var last transcript.Receipt
		for _, session := range []string{"routine", "checked"} { // with the same epoch
			last = mustAppend(t, s, session, transcript.Batch{Seen: protocol.Cursor{Epoch: 1 << 45}})
		}
		random := rand.New(rand.NewPCG(1, 2))
		for i := range batches {
			b := randomBatch(random, last.Connections, i > batches/2)
			b.Seen = last.At(last.Newest)
			results := map[string][]any{}
			for _, session := range []string{"routine", "checked"} {
				last, _ = appendUnhurried(t, s, session, b)
				page, _ := s.Read(t.Context(), session, b.Seen, 3)
				results[session] = []any{last, mustOpen(t, s, session), page}
			}
			if !reflect.DeepEqual(results["routine"], results["checked"]) {
				t.Fatalf("batch %d, %+v: %+v", i, b, results)
			}
		}
		if checked := calls(server, "time"); checked < batches || 2*batches-checked < batches/5 {
			t.Errorf("%d of %d appends were checked", checked, 2*batches)
		}
	}
}
