package replay_test

import (
	"testing"
	"time"

	"github.com/coder/websocket"
)

func TestBackendConnectionIsHeldOnlyForAPageThatMayResume(t *testing.T) {
	const opened, beforeUnload = `{"type":"opened"}`, `{"type":"leaving","message_id":"beforeunload"}`
	for name, c := range map[string]struct {
		messages         []string
		closeFrame, held bool
	}{
		"aborted handshake":    {},
		"proxy reloads":        {messages: []string{opened}, closeFrame: true, held: true},
		"Firefox leaves":       {messages: []string{opened, beforeUnload}, closeFrame: true},
		"cut after a download": {messages: []string{opened, beforeUnload}, held: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				n := w.cluster("a", "b")[0]
				for i := range 6 { // some are bridged
					b := w.open(n, visit{id: uuid(i), params: "aqueduct_on_loss=close&aqueduct_confirm=true"}).expect("connected")
					for _, message := range c.messages {
						w.check(b.conn.Write(w.t.Context(), websocket.MessageText, []byte(message)))
					}
					b.say("hello")
					if c.closeFrame {
						b.conn.Close(websocket.StatusGoingAway, "")
					}
					b.conn.CloseNow()
					time.Sleep(time.Second)
					if got := b.resume(n).next(); (got == "connected") != c.held {
						w.t.Errorf("the resumed socket %d got %q", i, got)
					}
				}
			})
		})
	}
}

func TestMessageDuringTheDrainGraceReachesTheBackend(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		b := w.open(n, visit{id: uuid(1)}).expect("connected")
		start := time.Now()
		n.Leave()
		time.Sleep(2 * time.Second)
		b.say("hello")
		n.Left(start)
	})
}

func TestPageInTheBackForwardCacheIsGone(t *testing.T) {
	run(t, func(w *world) {
		b := w.open(w.Node("a", site()), visit{id: uuid(1), login: "leaving"}).expect("connected")
		w.check(b.conn.Write(w.t.Context(), websocket.MessageText, []byte(`{"type":"leaving","message_id":"pagehide"}`)))
		b.say("draft").expect("close 0")
		w.expectReceived("leaving: draft", "leaving: closed 1001")
	})
}
