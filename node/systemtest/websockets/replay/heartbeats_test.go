package replay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

const enginePath = "/socket.io/?EIO=4&transport=websocket"

// The backend's echo of "2" or "PING" stands for its ping.
func TestBackendGetsOnePongForEachPing(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		b := w.open(nodes[0], visit{id: uuid(1), path: enginePath}).expect("connected").say("2").say("3")
		b.say("2")
		time.Sleep(900 * time.Millisecond)
		b.say("late").expect("3")
		b = b.resume(nodes[1]).expect("connected")
		b.send("3")
		b.say("end")
		w.expectReceived(": 2", ": 3", ": 2", ": late", ": 3", ": end")
	})
}

func TestPingsDuringAHoldAreAnsweredAndNotReplayed(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		b := w.open(n, visit{id: uuid(1), path: enginePath}).expect("connected")
		b.send("pings 3")
		time.Sleep(time.Second)
		b.conn.CloseNow()
		time.Sleep(time.Minute)
		b.resume(n).expect("2", "3", "3", "3", "connected")
	})
}

func TestOnlyAKnownLibraryGetsPongs(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		w.open(n, visit{id: uuid(1)}).expect("connected").say(`[{"id":1,"method":"query","params":{}}]`).say("PING").expect("PONG")
		w.open(n, visit{id: uuid(2)}).expect("connected").say("PING").say("PONG").say("PING").say("2").expect("nothing")
	})
}

func TestHeartbeatsDoNotDelayAMembersStop(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		for i := range 6 {
			w.open(nodes[0], visit{id: uuid(i), path: enginePath}).expect("connected").say("subscribe").send("pings 100")
		}
		time.Sleep(30 * time.Second)
		if took := nodes[0].Stop(); took > 15*time.Second {
			w.t.Errorf("the stop took %v", took)
		}
	})
}

func TestNodeAnswersForAFrozenTabOnlyAsLongAsAHold(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site(), func(c *node.Config) { c.WebSocket.HoldSeconds = 7 })
		b := w.open(n, visit{id: uuid(1), path: enginePath}).expect("connected")
		b.send("pings 4")
		b.expect("2", "3", "2", "3", "2", "2")
	})
}

// The backend's echo stands for the response to the handshake. It then sends nothing, or only messages that are no pings.
func TestSignalRsBackendGetsPingsWhileThePageIsAway(t *testing.T) {
	for name, ping := range map[string]string{"json": "{\"type\":6}\x1e", "blazorpack": "\x02\x91\x06"} {
		run(t, func(w *world) {
			n := w.Node("a", site())
			b := w.open(n, visit{id: uuid(1)}).expect("connected").say(`{"protocol":"` + name + `","version":1}` + "\x1e")
			pings := func() int {
				return locked(w, func() int { return strings.Count(strings.Join(w.received, ""), ping) })
			}
			for range 4 {
				b.send(ping)
				time.Sleep(15 * time.Second)
			}
			if got := pings(); got != 4 {
				w.t.Errorf("%s: the backend got %d pings while the page sent 4", name, got)
			}
			b.send("count 55")
			time.Sleep(time.Second)
			b.conn.CloseNow()
			time.Sleep(time.Minute)
			if got := pings(); got != 4+3 {
				w.t.Errorf("%s: the backend got %d pings in a minute's absence, want 3", name, got-4)
			}
		})
	}
}
