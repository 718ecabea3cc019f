package replay_test

import (
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

func TestOneVisitorCannotTakeAllSockets(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site(), func(c *node.Config) { c.WebSocket.MaxClientConnections = 10 })
		var tabs []*tab
		for i := range 8 {
			tabs = append(tabs, w.open(n, visit{id: uuid(i), login: strconv.Itoa(i), machine: "eve.test"}).expect("connected"))
		}
		if _, resp, _ := w.dial(n, visit{id: uuid(8), machine: "eve.test"}); resp.StatusCode != http.StatusTooManyRequests {
			w.t.Errorf("the ninth socket got %d", resp.StatusCode)
		}
		w.open(n, visit{id: uuid(9)}).expect("connected")
		for _, b := range tabs {
			b.conn.CloseNow()
		}
		time.Sleep(time.Second)
		for _, b := range tabs[1:] { // a hold has no place at the port
			b.resume(n).expect("connected")
		}
	})
}

func TestOneVisitorCannotTakeAllHolds(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site(), func(c *node.Config) { c.WebSocket.HoldMaxSessions = 5 })
		for i := range 10 {
			w.open(n, visit{id: uuid(i), machine: "eve.test"}).expect("connected").conn.CloseNow()
		}
		ada := w.open(n, visit{id: uuid(10)}).expect("connected")
		ada.conn.CloseNow()
		time.Sleep(10 * time.Second)
		ada.resume(n).expect("connected").say("still here")
	})
}

func TestOneVisitorCannotFillTheStore(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site(), func(c *node.Config) { c.DBMaxBytes = 32 << 20 })
		chat := visit{id: "chat-42", login: "ada"}
		w.open(n, chat).expect("connected").say("kept")
		neighbour := w.open(n, visit{id: uuid(100), machine: "eve.test"}).expect("connected").say("hello")
		noise := make([]byte, 250_000)
		for i := range 60 {
			rand.Read(noise)
			b := w.open(n, visit{id: uuid(i), login: strconv.Itoa(i), machine: "eve.test"}).expect("connected")
			b.say(hex.EncodeToString(noise)).conn.Close(1000, "")
			time.Sleep(2 * time.Second)
		}
		w.open(n, chat).expect("kept")
		neighbour.say("still connected")
	})
}
