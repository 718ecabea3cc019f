package replay

import (
	"errors"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// world is a transcript, one socket's merge, and the store calls that are in flight between them.
type world struct {
	merge  *Merge
	log    []transcript.Entry // of the current epoch, trimmed entries included
	bounds transcript.Bounds
	// due is every backend entry after the socket's first cursor, in all epochs.
	due []protocol.Cursor

	appended *transcript.Page // the socket's own append, whose receipt has not arrived
	request  *Request
	page     *transcript.Page // the result of request, which has not arrived
	wake     bool             // another writer's notification has not arrived

	sent    []protocol.Envelope
	notices int
	err     error
}

func newWorld(t *rapid.T) *world {
	w := &world{bounds: transcript.Bounds{Epoch: 1, Oldest: 1}}
	w.write(t, 0, 12)
	after := w.bounds.At(rapid.Uint64Range(0, w.bounds.Newest).Draw(t, "after"))
	w.due = slices.DeleteFunc(w.due, func(c protocol.Cursor) bool { return c.Compare(after) <= 0 })
	w.merge = New(after, w.bounds, rapid.IntRange(1, 1000).Draw(t, "limit"))
	return w
}

func (w *world) write(t *rapid.T, least, most int) []transcript.Entry {
	from := len(w.log)
	for _, backend := range rapid.SliceOfN(rapid.Bool(), least, most).Draw(t, "from the backend") {
		w.bounds.Newest++
		e := transcript.Entry{Cursor: w.bounds.At(w.bounds.Newest), Direction: transcript.FromClient, Type: protocol.TypeCommand}
		if backend {
			e.Direction, e.Type = transcript.FromBackend, protocol.TypeEvent
			w.due = append(w.due, e.Cursor)
		}
		w.log = append(w.log, e)
	}
	return w.log[from:]
}

func (w *world) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

// ownAppend starts the socket's append or completes it.
func (w *world) ownAppend(t *rapid.T) {
	if w.appended == nil {
		entries := w.write(t, 1, 4)
		w.appended = &transcript.Page{Bounds: w.bounds, Entries: entries}
		return
	}
	w.fail(w.merge.Live(w.appended.Bounds, w.appended.Entries))
	w.appended = nil
}

// deliver takes one step of the socket's writer, and reports whether there was one.
func (w *world) deliver(limit int) bool {
	switch {
	case w.err != nil:
		return false
	case w.page != nil:
		w.fail(w.merge.Page(*w.request, *w.page))
		w.request, w.page = nil, nil
	case w.request != nil:
		w.page = &transcript.Page{Bounds: w.bounds}
		if after := w.request.After; after.Epoch == w.bounds.Epoch {
			rest := w.log[max(after.Seq, w.bounds.Oldest-1):]
			w.page.Entries = rest[:min(limit, len(rest))]
		}
	default:
		if e, ok := w.merge.Next(); ok {
			w.sent = append(w.sent, e)
			return true
		}
		r, needed := w.merge.Request()
		if needed {
			w.request = &r
		}
		return needed
	}
	return true
}

func (w *world) notifyWake(*rapid.T) {
	if w.wake {
		w.wake = false
		w.merge.Wake()
	}
}

func (w *world) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"own append":     w.ownAppend,
		"foreign append": func(t *rapid.T) { w.write(t, 1, 4); w.wake = true },
		"wake":           w.notifyWake,
		"spurious wake":  func(*rapid.T) { w.merge.Wake() },
		"deliver":        func(t *rapid.T) { w.deliver(rapid.IntRange(1, 5).Draw(t, "page size")) },
		"notice": func(*rapid.T) {
			w.merge.Notify(protocol.Envelope{Type: protocol.TypeError, MessageID: strconv.Itoa(w.notices), Newest: w.merge.Newest()})
			w.notices++
		},
	}
}

// settle completes everything that is in flight.
func (w *world) settle(t *rapid.T) {
	if w.appended != nil {
		w.ownAppend(t)
	}
	w.notifyWake(t)
	for steps := 0; w.deliver(3); steps++ {
		if steps > 100_000 {
			t.Fatal("the merge reads for ever")
		}
	}
}

// check verifies that what was sent is a prefix of what is due, with the notices in order and never ahead of their entries.
func (w *world) check(t *rapid.T) (entries, notices int) {
	epoch := "1"
	for _, e := range w.sent {
		switch e.Type {
		case protocol.TypeEvent:
			if entries == len(w.due) || e.StreamID != w.due[entries] || strconv.FormatUint(e.StreamID.Epoch, 10) != epoch {
				t.Fatalf("entry %d is %v in epoch %s; due are %v", entries, e.StreamID, epoch, w.due)
			}
			entries++
		case protocol.TypeError:
			if e.MessageID != strconv.Itoa(notices) || entries < len(w.due) && w.due[entries].Compare(e.Newest) <= 0 {
				t.Fatalf("notice %d is %+v after %d of %v", notices, e, entries, w.due)
			}
			notices++
		case protocol.TypeStatus:
			epoch = e.Epoch
		default:
			t.Fatalf("sent %+v", e)
		}
	}
	return entries, notices
}

func (w *world) checkComplete(t *rapid.T) {
	if entries, notices := w.check(t); w.err != nil || entries != len(w.due) || notices != w.notices {
		t.Fatalf("sent %d of %d entries and %d of %d notices (%v)", entries, len(w.due), notices, w.notices, w.err)
	}
}

func TestEveryEntryIsSentOnceAndInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		t.Repeat(w.actions())
		w.settle(t)
		w.checkComplete(t)
	})
}

func TestTrimmingNeverSkipsAnEntrySilently(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		actions := w.actions()
		actions["trim"] = func(t *rapid.T) {
			w.bounds.Oldest = rapid.Uint64Range(w.bounds.Oldest, max(w.bounds.Oldest, w.bounds.Newest)).Draw(t, "oldest")
		}
		t.Repeat(actions)
		w.settle(t)
		if w.check(t); !errors.Is(w.err, ErrTrimmed) {
			w.checkComplete(t)
		}
	})
}

func TestClientThatIsCurrentContinuesInANewEpoch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		actions := w.actions()
		actions["expire"] = func(t *rapid.T) {
			w.settle(t)
			w.log, w.bounds = nil, transcript.Bounds{Epoch: w.bounds.Epoch + 1, Oldest: 1}
		}
		t.Repeat(actions)
		w.settle(t)
		w.checkComplete(t)
	})
}

func TestClientThatIsBehindALostTranscriptGetsAnError(t *testing.T) {
	old := transcript.Bounds{Epoch: 5, Oldest: 1, Newest: 9}
	for name, now := range map[string]transcript.Bounds{
		"expired": {}, "replaced": {Epoch: 6, Oldest: 1, Newest: 20}, "rolled back": {Epoch: 5, Oldest: 1, Newest: 2},
	} {
		m := New(old.At(3), old, 1000)
		r, _ := m.Request()
		if err := m.Page(r, transcript.Page{Bounds: now}); !errors.Is(err, ErrLost) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestStalledClientCostsBoundedMemory(t *testing.T) {
	b := transcript.Bounds{Epoch: 1, Oldest: 1}
	m := New(b.At(0), b, 10_000)
	for position := range 1000 {
		b.Newest++
		e := transcript.Entry{Cursor: b.At(b.Newest), Direction: transcript.FromBackend, Payload: make([]byte, 1000)}
		if err := m.Live(b, []transcript.Entry{e}); err != nil {
			t.Fatal(err)
		}
		m.Notify(protocol.Envelope{State: protocol.StateWaiting, Position: position})
	}
	if len(m.entries) > 10 || m.Notices() != 3 {
		t.Errorf("%d entries and %d notices are buffered", len(m.entries), m.Notices())
	}
}

func TestJumpIsALossOnlyIfItRenamesAKnownEntry(t *testing.T) {
	before := transcript.Bounds{Epoch: 1, Oldest: 1, Newest: 5}
	for jumps, want := range map[string]error{"6+1000": nil, "5+1000": ErrLost} {
		m := New(before.At(5), before, 1)
		if err := m.Live(transcript.Bounds{Epoch: 1, Oldest: 1, Newest: 9, Jumps: jumps}, nil); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", jumps, err, want)
		}
		if err := m.Live(before, nil); want == nil && (err != nil || m.StreamID(before.At(9)).Seq != 1009) {
			t.Errorf("after a late result, entry 9 is %v (%v)", m.StreamID(before.At(9)), err)
		}
	}
}

func TestReplaySaysThatItsStartWasTrimmed(t *testing.T) {
	for commands, want := range map[uint64]string{0: "1-4", 2: "1-4", 3: "0-0"} {
		b := transcript.Bounds{Epoch: 1, Oldest: 4, Newest: 5, TrimmedCommands: commands}
		if first, _ := New(b.At(3), b, 1).Next(); first.Oldest.String() != want {
			t.Errorf("with %d trimmed commands, oldest is %v, want %s", commands, first.Oldest, want)
		}
	}
}
