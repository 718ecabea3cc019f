package websockets_test

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketDeadBackendDelaysNoOther(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		f.Net.Machine("dead.test").Process()
		for i := range 100 {
			client, _ := s.Try(n.URL(), "session_id=dead"+strconv.Itoa(i), fixture.WSHeader(protocol.HeaderUpstreamURL, "ws://dead.test"))
			go wsReadSlowly(client.Conn, 0)
		}
		time.Sleep(10 * time.Second)
		start := time.Now()
		for i := range 20 {
			s.Open(n.URL(), "session_id="+strconv.Itoa(i))
		}
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("20 sessions took %v to connect", took)
		}
	})
}

func TestWebSocketBackoffResetsOnlyAfterALastingConnection(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client := s.Dial(n.URL(), "session_id=s")
		for _, c := range []struct{ lasts, backoff time.Duration }{{0, 1}, {0, 2}, {1, 4}, {0, 8}, {6, 1}, {0, 2}} {
			backend := s.Accept()
			time.Sleep(c.lasts * time.Second)
			backend.Conn.Close(ws.StatusGoingAway, "")
			if got := client.Until("reconnecting").RetryAfterMS / 1000; got != int64(c.backoff) {
				t.Fatalf("the backoff is %d s, want %d s", got, c.backoff)
			}
		}
	})
}

// wsReadSlowly reads messages with a pause after each 4 KiB, and returns the number of large ones when the connection ends. It pings
// the node meanwhile, as many libraries do.
func wsReadSlowly(conn *ws.Conn, pause time.Duration) (large int) {
	conn.SetReadLimit(-1)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pinger := time.AfterFunc(3*time.Second, func() { conn.Ping(ctx) })
	defer pinger.Stop()
	for {
		_, r, err := conn.Reader(ctx)
		size := int64(0)
		for n := int64(0); err == nil; size += n {
			n, err = io.CopyN(io.Discard, r, 4<<10)
			time.Sleep(pause)
		}
		if err != io.EOF {
			return large
		}
		if size > 4<<10 {
			large++
		}
	}
}

// At this pace, one message takes longer than a stalled write and two missed pongs.
const wsSlowBytes, wsSlowPause = 900 << 10, 300 * time.Millisecond

func TestWebSocketSlowClientIsNotCut(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, _ := s.Try(n.URL(), "session_id=s")
		wsFlood(s.Accept(), 2, wsSlowBytes)
		time.AfterFunc(3*time.Minute, func() { client.Conn.CloseNow() })
		if got := wsReadSlowly(client.Conn, wsSlowPause); got != 2 {
			t.Errorf("the client got %d of 2 events", got)
		}
	})
}

func TestWebSocketSlowPlainBackendKeepsItsConnection(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		received := make(chan int, 1)
		s.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
			s.Refuse(nil) // any further connection
			conn, _ := ws.Accept(w, r, nil)
			time.AfterFunc(3*time.Minute, func() { conn.CloseNow() })
			time.Sleep(35 * time.Second) // it is busy
			received <- wsReadSlowly(conn, wsSlowPause)
		})
		client := s.Dial(n.URL(), "session_id=s", fixture.WSHeader(protocol.HeaderUpstreamProtocol, protocol.UpstreamRaw))
		client.Until("connected")
		for _, id := range []string{"c1", "c2"} {
			client.Send(fixture.WSMessage("command", id, `"`+strings.Repeat("x", wsSlowBytes)+`"`))
		}
		if got := <-received; got != 2 {
			t.Errorf("the backend's first connection got %d of 2 commands", got)
		}
	})
}
