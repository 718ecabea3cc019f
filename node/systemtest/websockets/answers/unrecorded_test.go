package answers_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// distantStore responds to nothing while its region is lost. It still applies the first such append.
type distantStore struct {
	transcript.Store
	lost, applied, moving atomic.Bool
}

func (s *distantStore) Open(ctx context.Context, session string) (transcript.State, error) {
	if s.moving.Load() {
		return transcript.State{}, transcriptmove.ErrMoving
	}
	if s.lost.Load() {
		<-ctx.Done()
		return transcript.State{}, ctx.Err()
	}
	return s.Store.Open(ctx, session)
}

func (s *distantStore) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	if !s.lost.Load() {
		return s.Store.Append(ctx, session, b)
	}
	if !s.applied.Swap(true) {
		s.Store.Append(ctx, session, b)
	}
	<-ctx.Done()
	return transcript.Receipt{}, ctx.Err()
}

func prefersService(c *client.Config) { c.AllowUnrecorded = true }

// runOutage plays a scene with each kind of backend.
func runOutage(t *testing.T, play func(w *world, store *distantStore, kind func(*client.Config))) {
	for name, raw := range map[string]bool{"raw": true, "aqueduct.v1": false} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				store := &distantStore{Store: w.sharedStore()}
				w.server("a.test", websocket.Config{Store: store, AllowUnrecorded: true})
				play(w, store, func(c *client.Config) { c.Raw = raw })
			})
		})
	}
}

func (w *world) expectQuestions(want ...string) {
	w.t.Helper()
	if got := w.questions.all(); !slices.Equal(got, want) {
		w.t.Errorf("the backend got %v, want %v", got, want)
	}
}

func TestAnswerContinuesWithoutTheStoreAndRecordingResumesAfterIt(t *testing.T) {
	runOutage(t, func(w *world, store *distantStore, kind func(*client.Config)) {
		u := w.user("s", kind, prefersService).connect()
		u.ask(40, 900*time.Millisecond)
		store.lost.Store(true)
		time.Sleep(15 * time.Second)
		store.lost.Store(false)
		time.Sleep(40 * time.Second)
		u.ask(1, 0)
		u.expect(slices.Insert(tokens(40, "store_unavailable", "0"), 2, "unrecorded")...)
		other := w.user("s", kind).connect()
		time.Sleep(time.Second)
		other.expect(tokens(3, "store_unavailable", "0")...)
	})
}

func TestSessionOpensWithoutTheStoreAndIsMarkedAfterItsClientHasLeft(t *testing.T) {
	runOutage(t, func(w *world, store *distantStore, kind func(*client.Config)) {
		store.lost.Store(true)
		u, strict := w.user("s", kind, prefersService).connect(), w.user("s", kind).connect()
		u.ask(300, 0)
		time.Sleep(time.Second)
		u.leave()
		u.connect()
		time.Sleep(20 * time.Second)
		u.leave()
		u.expect(slices.Insert(tokens(300, "unrecorded", "store_unavailable"), 0, "unrecorded")...)
		strict.expect()
		store.lost.Store(false)
		time.Sleep(20 * time.Second)
		strict.expect("store_unavailable")
		w.expectQuestions("300")
	})
}

func TestNoCommandIsRepeatedIntoOrOutOfAnUnrecordedSocket(t *testing.T) {
	runOutage(t, func(w *world, store *distantStore, kind func(*client.Config)) {
		u := w.user("s", kind, prefersService)
		for _, lost := range []bool{true, false} {
			u.stall = 10 * time.Second // so the client misses the second confirmation
			u.connect()
			time.Sleep(6 * time.Second)
			u.ask(1, time.Millisecond)
			u.ask(2, time.Millisecond)
			u.leave()
			store.lost.Store(lost)
		}
		u.connect().ask(3, 0)
		u.expect("0", "unrecorded", "maybe_executed", "store_unavailable", "0", "maybe_executed", "store_unavailable", "0", "1", "2")
		w.expectQuestions("1", "2", "1", "2", "3")
	})
}

func TestCursorRevealsTheSpanOfAKilledNode(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.node("a", func(c *node.Config) { c.WebSocket.AllowUnrecorded = true })
		n.MayFail = true
		live := w.user("live", prefersService).connect()
		time.Sleep(time.Second)
		n.Disk.Break(syscall.ENOSPC, nil)
		live.ask(1, 0)
		u := w.user("s", prefersService).connect()
		u.ask(1, 0)
		time.Sleep(5 * time.Second)
		u.leave()
		u.expect("unrecorded", "0")
		n.Kill(nodetest.ProcessDeath)
		n.Disk.Break(nil, nil)
		n.Start()
		resume := func(c *client.Config) { c.After = u.Cursor() }
		returning, strict := w.user("s", resume, prefersService).connect(), w.user("s", resume).connect()
		time.Sleep(5 * time.Second)
		live.expect("unrecorded", "0", "store_unavailable")
		returning.expect("store_unavailable")
		if _, gap := errors.AsType[*client.GapError](strict.leave()); !gap {
			t.Errorf("got %v, want a gap", strict.leave())
		}
		w.expectQuestions("1", "1")
	})
}

func TestNodeOverItsDiskLimitRelaysOnlyIfTheOperatorAllowsIt(t *testing.T) {
	for allowed, want := range map[bool][]string{false: nil, true: {"unrecorded", "0"}} {
		run(t, func(_ *testing.T, w *world) {
			w.node("a", func(c *node.Config) { c.WebSocket.AllowUnrecorded, c.DBMaxBytes = allowed, 1 })
			time.Sleep(5 * time.Second)
			u := w.user("s", prefersService).connect()
			u.ask(1, 0)
			time.Sleep(20 * time.Second)
			u.expect(want...)
		})
	}
}

func TestMovingTranscriptIsNoOutage(t *testing.T) {
	runOutage(t, func(w *world, store *distantStore, kind func(*client.Config)) {
		store.moving.Store(true)
		u := w.user("s", kind, prefersService).connect()
		u.ask(1, 0)
		store.moving.Store(false)
		time.Sleep(3 * time.Second)
		u.expect("0")
	})
}

func TestMarkerStartsNoTranscriptForASessionOfAnotherNode(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		store := &distantStore{Store: w.sharedStore()}
		var owner atomic.Pointer[websocket.Peer]
		w.server("a.test", websocket.Config{Store: store, AllowUnrecorded: true, Cluster: &websocket.Cluster{
			Owner: func(*http.Request, string) (*websocket.Peer, error) { return owner.Load(), nil },
		}})
		store.lost.Store(true)
		u := w.user("s", prefersService).connect()
		time.Sleep(5 * time.Second)
		u.leave()
		u.expect("unrecorded")
		owner.Store(new(websocket.Peer))
		store.lost.Store(false)
		time.Sleep(20 * time.Second)
		if page, err := store.Read(t.Context(), "s", u.Cursor(), 1); err != nil || page.Epoch != 0 {
			t.Errorf("got %+v and %v, want no transcript", page, err)
		}
	})
}
