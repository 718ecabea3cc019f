package websockets_test

import (
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketInvalidMessagesLeaveTheSocketOpen(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		client.Send("not json")
		client.Conn.Write(t.Context(), ws.MessageBinary, []byte(fixture.WSMessage("command", "binary", "1")))
		client.Send(`{"type":"command","message_id":"c0"}`)
		if e := client.Expect("invalid_message", "invalid_message", "invalid_message c0"); e.Detail != "payload is required" {
			t.Errorf("the error is %+v", e)
		}
		client.Command("c1")
		backend.Expect("command c1")
	})
}

func TestWebSocketMessageSizeIsMeasuredAfterDecompression(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.MaxMessageBytes = 4096 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s", func(o *ws.DialOptions) { o.CompressionMode = ws.CompressionNoContextTakeover })
		sized := func(kind string, size int) string {
			return fixture.WSMessage(kind, "m", `"`+strings.Repeat("x", size-len(fixture.WSMessage(kind, "m", `""`)))+`"`)
		}
		backend.Send(sized("event", 4096))
		backend.Send(sized("event", 4097))
		backend.ExpectClose(1009)
		client.Expect("event m", "reconnecting")
		if e := client.Until("loss backend_protocol"); !strings.Contains(e.Detail, "at most 4096 bytes") {
			t.Errorf("the marker does not name the limit: %q", e.Detail)
		}
		client.Until("connected")
		client.Send(sized("command", 4096))
		client.Expect("command_recorded m")
		client.Send(sized("command", 4097))
		client.ExpectClose(1009)
	})
}

func TestWebSocketRepeatedCommandIsForwardedOnce(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		client.Command("c1")
		first := client.Expect("command_recorded c1")
		client.Command("c1")
		client.Command("c2")
		client.Expect("command_recorded c1", "command_recorded c2")
		backend.Expect("command c1", "command c2")
		backend.Ack("c1")
		backend.Ack("c2")
		last := client.Expect("ack c1", "ack c2")

		n.Kill(nodetest.ProcessDeath)
		n.Start()
		client, backend = s.Dial(n.URL(), wsResume("s", last)), s.Accept()
		client.Until("loss recording_interrupted")
		client.Expect("connected")
		client.Command("c1")
		if again := client.Expect("command_recorded c1"); again.StreamID != first.StreamID {
			t.Errorf("recorded as %v and as %v", first.StreamID, again.StreamID)
		}
		client.Command("c3")
		backend.Expect("command c3")
	})
}

func TestWebSocketCommandsWaitForTheBackendAcrossARestart(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Refuse(http.Header{"Retry-After": {"3600"}})
		client := s.Dial(n.URL(), "session_id=s")
		client.Until("reconnecting")
		for i := range 140 {
			client.Command(strconv.Itoa(i))
		}
		for i := range 128 {
			client.Expect("command_recorded " + strconv.Itoa(i))
		}
		time.Sleep(10 * time.Minute)
		if len(client.Inbox) > 0 || n.Gauge("aquifer_websocket_clients") != 1 {
			t.Fatal("the socket is not waiting with 128 commands")
		}

		n.Kill(nodetest.PowerCut)
		n.Start()
		s.Respond(nil, nil)
		client = s.Dial(n.URL(), "session_id=s")
		for i := 127; i < 140; i++ {
			client.Command(strconv.Itoa(i))
		}
		backend := s.Accept()
		for i := range 140 {
			backend.Expect("command " + strconv.Itoa(i))
		}
	})
}

func TestWebSocketReportsUnansweredCommandsWhenTheBackendIsLost(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		for _, id := range []string{"acked", "answered", "lost1", "lost2"} {
			client.Command(id)
			client.Expect("command_recorded " + id)
			backend.Expect("command " + id)
		}
		backend.Ack("acked")
		backend.Send(`{"type":"event","message_id":"e","caused_by":"answered","payload":1}`)
		backend.Conn.Close(ws.StatusInternalError, "")
		last := client.Expect("ack acked", "event e")
		if e := client.Expect("maybe_executed lost1", "maybe_executed lost2", "reconnecting"); e.Reason != protocol.ReasonBackendLost {
			t.Errorf("the status is %+v", e)
		}
		client.Command("kept")
		client.Expect("command_recorded kept")
		if e := client.Until("connected"); e.Generation != 2 {
			t.Errorf("the status is %+v", e)
		}
		s.Accept().Expect("command kept")

		n.Kill(nodetest.ProcessDeath)
		n.Start()
		s.Dial(n.URL(), wsResume("s", last)).Expect("replaying", "replay_complete", "maybe_executed kept", "connecting")
	})
}

func TestWebSocketRepeatsAReportUntilTheClientHasIt(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		client.Command("c1")
		backend.Expect("command c1")
		client.Conn.CloseNow()
		deaf, _ := s.Try(n.URL(), "session_id=s")
		time.Sleep(time.Second)
		deaf.Conn.CloseNow()
		s.Dial(n.URL(), "session_id=s").Expect("replaying", "replay_complete", "maybe_executed c1")
		synctest.Wait()
		s.Dial(n.URL(), "session_id=s").Until("connected")
	})
}

// The node is killed at each disk operation of a command in turn. The client sends the command again unless it was recorded.
func TestWebSocketCommandIsDeliveredOnceOrReportedWhereverTheNodeDies(t *testing.T) {
	for _, death := range []nodetest.Death{nodetest.ProcessDeath, nodetest.PowerCut} {
		for step := range int64(5) {
			fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
				client, backend := s.Open(n.URL(), "session_id=s")
				time.Sleep(time.Second)
				var operations atomic.Int64
				n.Disk.Tap(func() {
					if operations.Add(1) == step+1 {
						n.Kill(death)
					}
				})
				client.Command("c1")
				time.Sleep(time.Second)
				n.Kill(death)
				n.Disk.Tap(nil)
				n.Start()
				again := s.Dial(n.URL(), "session_id=s")
				if len(client.Inbox) == 0 {
					again.Command("c1")
				}
				time.Sleep(time.Second)
				deliveries, reported := len(backend.Inbox)+len(s.Accept().Inbox), false
				for len(again.Inbox) > 0 {
					reported = fixture.WSBrief(<-again.Inbox) == "maybe_executed c1" || reported
				}
				if deliveries > 1 || deliveries == 0 && !reported {
					t.Errorf("%v at operation %d: %d deliveries, reported: %v", death, step, deliveries, reported)
				}
			})
		}
	}
}

// A phone has changed networks. The node takes its earlier socket for alive until that has missed two pongs.
func TestWebSocketCommandGoesToItsOwnSocketsBackendConnection(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		_, earlier := s.Open(n.URL(), "session_id=s")
		s.Refuse(http.Header{"Retry-After": {"20"}})
		client := s.Dial(n.URL(), "session_id=s")
		client.Command("c1")
		time.Sleep(5 * time.Second)
		earlier.Event("e1") // its batch would claim a queued command
		client.Until("event e1")
		s.Respond(nil, nil)
		time.Sleep(20 * time.Second)
		if len(earlier.Inbox) > 0 {
			t.Fatalf("the earlier connection got %s", fixture.WSBrief(<-earlier.Inbox))
		}
		s.Accept().Expect("command c1")
		client.Until("command_recorded c1")
	})
}

func TestWebSocketCommandIsRecordedOnceTheOtherSocketHasGone(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		earlier, _ := s.Open(n.URL(), "session_id=s")
		s.Refuse(http.Header{"Retry-After": {"3600"}})
		client := s.Dial(n.URL(), "session_id=s")
		client.Command("c1")
		client.Until("reconnecting")
		earlier.Conn.CloseNow()
		client.Until("command_recorded c1")
	})
}

func TestWebSocketCommandUsesTheConnectionOfASocketThatHasProvedAlive(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		_, backend := s.Open(n.URL(), "session_id=s")
		s.Refuse(http.Header{"Retry-After": {"3600"}})
		s.Dial(n.URL(), "session_id=s").Command("c1")
		time.Sleep(time.Minute)
		backend.Expect("command c1")
	})
}
