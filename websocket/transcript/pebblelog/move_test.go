package pebblelog

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// offerAll returns the parts of the session s.
func offerAll(t *testing.T, from *Store, to string) (all []transcriptmove.Part) {
	t.Helper()
	for list := []transcriptmove.Position{{Key: transcript.KeyOf("s")}}; len(list) > 0; {
		parts, rest, err := from.Mover().Offer(t.Context(), to, list)
		if err != nil {
			t.Fatal(err)
		}
		all, list = append(all, parts...), rest
	}
	return all
}

func wantStored(t *testing.T, to *Store, part transcriptmove.Part, room, want bool) {
	t.Helper()
	if stored, err := to.Mover().Accept(t.Context(), []transcriptmove.Part{part}, room); err != nil || stored[0] != want {
		t.Fatalf("Accept returned %v and %v, want %v", stored, err, want)
	}
}

func wantClosed(t *testing.T, s *Store) {
	t.Helper()
	_, openErr := s.Open(t.Context(), "s")
	if _, err := add(t, s, "s", "1"); !errors.Is(openErr, transcriptmove.ErrMoving) || !errors.Is(err, transcriptmove.ErrMoving) {
		t.Fatalf("Open returned %v and Append %v", openErr, err)
	}
}

func settle(t *testing.T, s *Store, stored bool) {
	t.Helper()
	if err := s.Mover().Settle(t.Context(), map[transcript.Key]bool{transcript.KeyOf("s"): stored}); err != nil {
		t.Fatal(err)
	}
}

func TestLargeTranscriptMovesWholeAndHasOneWriter(t *testing.T) {
	sender := Config{FS: vfs.NewMem(), Retention: lasting}
	from, stop := start(t, sender)
	to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	for _, id := range []string{"claimed", "queued", "also queued"} {
		e := transcript.Entry{Direction: transcript.FromClient, MessageID: id, Payload: []byte(strings.Repeat("1", offerBytes))}
		if _, err := from.Append(t.Context(), "s", transcript.Batch{Entries: []transcript.Entry{e}, Claim: id == "claimed"}); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := from.Open(t.Context(), "s")
	offerAll(t, from, "b")
	stop()
	from, _ = start(t, sender)
	wantClosed(t, from)
	parts := offerAll(t, from, "b")
	if other := offerAll(t, from, "c"); len(other) > 0 || len(parts) < 3 || !parts[0].Repeated {
		t.Fatalf("after a restart, the receiver gets %d parts and another node %d", len(parts), len(other))
	}
	wantStored(t, to, parts[len(parts)-1], true, false)
	for _, part := range parts {
		if wantStored(t, to, part, true, true); !part.Last() {
			wantClosed(t, to)
		}
	}
	settle(t, from, true)
	wantClosed(t, from)
	if got, err := to.Open(t.Context(), "s"); err != nil || !reflect.DeepEqual(got, want) || got.Queued != 2 {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	for seq := range want.Newest {
		if page, _ := to.Read(t.Context(), "s", want.At(seq), 1); page.Entries[0].Cursor.Seq != seq+1 || len(page.Entries[0].Payload) != offerBytes {
			t.Errorf("entry %d has not arrived", seq+1)
		}
	}
	if left, err := from.Mover().List(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("the sender has %v: %v", left, err)
	}
}

func TestLateOfferNeverReplacesLaterEntries(t *testing.T) {
	from, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	mustAdd(t, from, "s", "1")
	unwatch := from.Watch("s", "writer", func() {})
	if len(offerAll(t, from, "b")) > 0 {
		t.Fatal("a transcript in use was offered")
	}
	unwatch()
	refused := offerAll(t, from, "b")[0]
	wantStored(t, to, refused, false, false)
	settle(t, from, false)
	mustAdd(t, from, "s", "2")
	wantStored(t, to, refused, true, true)
	current := offerAll(t, from, "b")[0]
	wantStored(t, to, current, true, true)
	mustAdd(t, to, "s", "3")
	wantStored(t, to, current, false, true)
	wantStored(t, to, refused, true, true)
	if r := mustAdd(t, to, "s", "4"); r.Newest != 4 {
		t.Errorf("the transcript has %d of 4 entries", r.Newest)
	}
}

func TestLateMarkerDoesNotMakeAnAbandonedTranscriptWin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		for _, s := range []*Store{from, to, from} {
			mustAdd(t, s, "s", "1")
			time.Sleep(time.Second)
		}
		marker := transcript.Marker(protocol.Envelope{Reason: protocol.ReasonGraceExpired}, time.Now())
		if _, err := to.Append(t.Context(), "s", transcript.Batch{Entries: []transcript.Entry{marker}}); err != nil {
			t.Fatal(err)
		}
		abandoned, _ := to.Mover().List(t.Context())
		if part := offerAll(t, from, "b")[0]; part.Compare(abandoned[0].Version) <= 0 {
			t.Errorf("%+v is no better than the abandoned %+v", part.Version, abandoned[0].Version)
		}
	})
}

func TestConflictingTranscriptIsRefusedUntilTheOwnIsCopiedAndDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		mustAdd(t, to, "s", "1")
		own := mustAdd(t, to, "s", "2")
		time.Sleep(time.Second)
		want := mustAdd(t, from, "s", "3")
		part := offerAll(t, from, "b")[0]
		wantStored(t, to, part, true, false)
		drop := func(s *Store, copied protocol.Cursor, want bool) {
			t.Helper()
			if dropped, err := s.Mover().Drop(t.Context(), part.Key, copied); err != nil || dropped != want {
				t.Fatalf("Drop at %v returned %v and %v, want %v", copied, dropped, err, want)
			}
		}
		drop(from, want.At(1), false) // it is offered
		drop(to, own.At(1), false)
		drop(to, want.At(2), false)
		unwatch := to.Watch("s", "writer", func() {})
		drop(to, own.At(2), false)
		unwatch()
		drop(to, own.At(2), true)
		wantClosed(t, to)
		wantStored(t, to, part, true, true)
		if got, _ := to.Open(t.Context(), "s"); got.Bounds != want.Bounds {
			t.Errorf("the receiver has %+v, want %+v", got.Bounds, want.Bounds)
		}
	})
}

func TestTranscriptWhoseOfferGetsNoResponseKeepsItsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		before := mustAdd(t, s, "s", "1")
		offerAll(t, s, "b")
		time.Sleep(transcriptmove.AbsenceLimit)
		after := mustAdd(t, s, "s", "2")
		page, err := s.Read(t.Context(), "s", after.At(0), 10)
		if err != nil || after.Epoch <= before.Epoch || len(page.Entries) != 3 || page.Entries[1].Type != protocol.TypeLoss {
			t.Errorf("got %+v and %v after %+v", page, err, before.Bounds)
		}
	})
}
