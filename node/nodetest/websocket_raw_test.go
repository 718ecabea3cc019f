package nodetest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

var wsRaw = wsHeader(protocol.HeaderUpstreamProtocol, protocol.UpstreamRaw)

// plain makes the backend an ordinary WebSocket server. Its peers show a message as the type "text" or "binary" with the
// message as its ID.
func (s wsStage) plain() {
	s.respond(nil, func(w http.ResponseWriter, r *http.Request) {
		conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{"chat"}})
		if err != nil {
			return
		}
		context.AfterFunc(s.t.Context(), func() { conn.CloseNow() })
		p := &wsPeer{t: s.t, conn: conn, header: r.Header, inbox: make(chan protocol.Envelope, 1024)}
		s.conns <- p
		defer close(p.inbox)
		names := map[ws.MessageType]protocol.Type{ws.MessageText: "text", ws.MessageBinary: "binary"}
		for {
			kind, data, err := conn.Read(context.Background())
			if p.err = err; err != nil {
				return
			}
			p.inbox <- protocol.Envelope{Type: names[kind], MessageID: string(data)}
		}
	})
}

func runRaw(t *testing.T, edit func(*node.Config), play func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage)) {
	t.Helper()
	runWS(t, edit, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.plain()
		play(t, f, n, s)
	})
}

// wsExpectHandshakes checks how many connections the backend has seen in all.
func wsExpectHandshakes(s wsStage, want int) {
	s.t.Helper()
	if got := len(s.times()); got != want {
		s.t.Fatalf("the backend got %d handshakes, want %d", got, want)
	}
}

func TestWebSocketRawMessagesKeepTheirForm(t *testing.T) {
	runRaw(t, func(c *node.Config) {
		c.WebSocket.DefaultUpstream, c.WebSocket.DefaultUpstreamProtocol = "ws://backend.test", "raw"
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.rejected(n.URL(), "session_id=s", 400, "X-Aqueduct-Upstream-Protocol must be", wsHeader(protocol.HeaderUpstreamProtocol, "mqtt"))
		client := s.dial(n.URL(), "session_id=s", wsHeader(protocol.HeaderUpstreamURL, ""), wsHeader("Authorization", "Bearer t"),
			func(o *ws.DialOptions) {
				o.Subprotocols = []string{protocol.Subprotocol, protocol.TokenSubprotocolPrefix + "eA", "other", "chat"}
			})
		connected, backend := client.until("connected"), s.accept()
		if h := backend.header; connected.Subprotocol != "chat" || h.Get("Sec-WebSocket-Protocol") != "other,chat" || h.Get("Authorization") != "Bearer t" {
			t.Errorf("the status is %+v and the backend got %v", connected, h)
		}
		for i, c := range []struct{ kind, message, payload string }{
			{"text", `{ "a":1.0 }`, `{ "a":1.0 }`}, {"text", `"hi"`, `"hi"`}, {"text", "hi", `{"$text":"hi"}`}, {"text", "", `{"$text":""}`},
			{"text", `{"$binary":7}`, `{"$text":"{\"$binary\":7}"}`}, {"binary", "\x00\xff", `{"$binary":"AP8="}`},
		} {
			id := strconv.Itoa(i + 1)
			client.send(wsMessage("command", id, c.payload))
			backend.expect(c.kind + " " + c.message)
			backend.conn.Write(t.Context(), map[string]ws.MessageType{"text": ws.MessageText, "binary": ws.MessageBinary}[c.kind], []byte(c.message))
			if e := client.expect("command_recorded "+id, "event "+id); string(e.Payload) != c.payload {
				t.Errorf("%q became %s, want %s", c.message, e.Payload, c.payload)
			}
		}
		for _, payload := range []string{`{"$binary":"?"}`, `{"$text":null}`, `{"$text":"a","b":"c"}`} {
			client.send(wsMessage("command", "bad", payload))
			client.expect("invalid_message bad")
		}
	})
}

// wsLeaveAndReturn cuts a raw session's socket at one node and continues at another, on one backend connection.
func wsLeaveAndReturn(s wsStage, session, first string, second func() string) {
	s.t.Helper()
	client, backend := s.open(first, "session_id="+session, wsRaw)
	client.send(wsMessage("command", "c1", "1"))
	backend.expect("text 1")
	backend.send("a")
	last := client.expect("command_recorded c1", "event 1")
	client.conn.CloseNow()
	backend.send("b")
	client = s.dial(second(), wsResume(session, last), wsRaw)
	client.until("event 2")
	client.send(wsMessage("command", "c1", "1"))
	client.until("command_recorded c1")
	go func() {
		for i := 2; i < 300; i++ { // more than may wait in the transcript
			client.write(wsMessage("command", "c"+strconv.Itoa(i), strconv.Itoa(i)))
		}
	}()
	for i := 2; i < 300; i++ {
		backend.expect("text " + strconv.Itoa(i))
		client.until("command_recorded c" + strconv.Itoa(i))
	}
	backend.send("c")
	client.until("event 3")
	client.send(wsMessage("command", "last", "0"))
	client.conn.Close(4000, "bye")
	backend.expect("text 0")
	if reason := backend.expectClose(4000); reason != "bye" {
		s.t.Errorf("the reason is %q", reason)
	}
	wsExpectHandshakes(s, 1)
}

func TestWebSocketRawClientReturnsThroughAnotherNode(t *testing.T) {
	runWSCluster(t, func(_ *testing.T, entry, owner *nodetest.Node, s wsStage, session string) {
		s.plain()
		wsLeaveAndReturn(s, session, owner.URL(), func() string { time.Sleep(59 * time.Second); return entry.URL() })
	})
}

func TestWebSocketRawClientFindsItsConnectionAfterANodeHasJoined(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		a, s := f.Node("a", wsGossipMember(f)), newWSStage(t, f)
		s.plain()
		time.Sleep(time.Minute)
		wsLeaveAndReturn(s, wsSessionOfB(), a.URL(), func() string {
			b := f.Node("b", wsGossipMember(f))
			time.Sleep(30 * time.Second)
			return b.URL()
		})
	})
}

func TestWebSocketRawClientReturnsWhileItsOldSocketLooksOpen(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		_, backend := s.open(n.URL(), "session_id=s", wsRaw)
		f.Net.Cut(n.Machine, f.Net.Machine("client.test"))
		backend.send("a")
		moved := wsStage{s.wsBackend, f.Transport("moved.test")}
		client := moved.dial(n.URL(), "session_id=s", wsRaw)
		client.until("event 1")
		time.Sleep(time.Hour)
		backend.send("b")
		client.until("event 2")
		if h := wsHealth(moved, n.URL()); h.Clients != 1 || h.Held != 0 || h.ActiveUpstreams != 1 {
			t.Errorf("health is %+v", h)
		}
		start := time.Now()
		client.conn.CloseNow()
		if backend.expectClose(1001); time.Since(start) < time.Minute || time.Since(start) > 65*time.Second {
			t.Errorf("the connection was held for %v", time.Since(start))
		}
		wsExpectHandshakes(s, 1)
	})
}

func TestWebSocketRawSessionSaysWhyItsConnectionIsGone(t *testing.T) {
	for want, lose := range map[string]func(n *nodetest.Node, s wsStage, client, backend *wsPeer){
		"grace_expired": func(_ *nodetest.Node, _ wsStage, client, _ *wsPeer) { client.conn.CloseNow(); time.Sleep(time.Minute) },
		"hold_limit": func(n *nodetest.Node, s wsStage, client, _ *wsPeer) {
			other, _ := s.open(n.URL(), "session_id=other", wsRaw)
			other.conn.CloseNow()
			time.Sleep(time.Second)
			client.conn.CloseNow()
		},
		"client_closed": func(_ *nodetest.Node, _ wsStage, client, backend *wsPeer) {
			client.conn.Close(1000, "")
			backend.expectClose(1000)
		},
		"backend_lost": func(_ *nodetest.Node, _ wsStage, client, backend *wsPeer) {
			client.conn.CloseNow()
			backend.conn.CloseNow()
		},
		"backend_closed 1011 oops": func(_ *nodetest.Node, _ wsStage, client, backend *wsPeer) {
			client.conn.CloseNow()
			backend.conn.Close(1011, "oops")
		},
		"server_draining":       func(n *nodetest.Node, _ wsStage, client, _ *wsPeer) { client.conn.CloseNow(); n.Stop(); n.Start() },
		"recording_interrupted": func(n *nodetest.Node, _ wsStage, _, _ *wsPeer) { n.Kill(nodetest.PowerCut); n.Start() },
	} {
		runRaw(t, func(c *node.Config) { c.WebSocket.HoldMaxSessions = 1 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
			client, backend := s.open(n.URL(), "session_id=s", wsRaw)
			client.command("c1")
			backend.expect("text {}")
			backend.send("old")
			last := client.expect("command_recorded c1", "event 1")
			lose(n, s, client, backend)
			time.Sleep(time.Second)
			client = s.dial(n.URL(), wsResume("s", last), wsRaw)
			e := client.until("loss " + strings.Fields(want)[0])
			if got := strings.TrimSuffix(fmt.Sprint(e.Reason, " ", e.Code, " ", e.Detail), " 0 "); got != want || e.StreamID.Seq%1000 != last.StreamID.Seq+1 { // a restart adds thousands
				t.Errorf("the marker is %+v, want %s", e, want)
			}
			client.until("connected")
			s.accept().send("new")
			client.expect("event 1")
		})
	}
}

func TestWebSocketRawBackendEndsItsSessionForAnAbsentClient(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s", wsRaw)
		client.conn.CloseNow()
		backend.send("last")
		backend.conn.Close(4002, "done")
		time.Sleep(time.Hour)
		client = s.dial(n.URL(), "session_id=s", wsRaw)
		client.expect("replaying", "event 1", "replay_complete")
		if reason := client.expectClose(4002); reason != "done" {
			t.Errorf("the reason is %q", reason)
		}
		wsExpectHandshakes(s, 1)
	})
}

func TestWebSocketRawBackendWaitsWhileTooMuchIsUndelivered(t *testing.T) {
	for recorded, limit := range map[float64]func(*node.Config){
		10: func(c *node.Config) { c.WebSocket.StreamMaxEvents = 20 },
		5:  func(c *node.Config) { c.WebSocket.HoldMaxBytes = 50 },
	} {
		runRaw(t, limit, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
			leave := func(session string) {
				client, backend := s.open(n.URL(), "session_id="+session, wsRaw)
				client.conn.CloseNow()
				time.Sleep(time.Second)
				for range 200 {
					backend.send("1234567890")
				}
				time.Sleep(time.Second)
			}
			leave("returns")
			if got, h := n.Gauge("aquifer_websocket_messages_total"), wsHealth(s, n.URL()); got != recorded || h.Held != 1 || h.Clients != 0 {
				t.Fatalf("%v messages were recorded, want %v; health is %+v", got, recorded, h)
			}
			start := time.Now()
			wsExpectEvents(s.dial(n.URL(), "session_id=returns", wsRaw), 1, 201)
			if took := time.Since(start); took > time.Second {
				t.Errorf("catching up took %v", took)
			}
			leave("late")
			time.Sleep(time.Minute)
			late := s.dial(n.URL(), "session_id=late", wsRaw)
			wsExpectEvents(late, 1, int(recorded)+1)
			late.expect("loss grace_expired")
		})
	}
}

// Each run of the Go client is cut after a random number of messages, with commands and their echoes in flight.
func TestWebSocketRawSessionIsExactlyOnceAcrossCuts(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		const count = 400
		c, err := client.New(client.Config{
			URL: n.URL(), SessionID: "s", Upstream: s.url, Raw: true, HTTPClient: &http.Client{Transport: s.transport},
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			backend := <-s.conns
			for e := range backend.inbox {
				backend.write(e.MessageID)
			}
		}()
		for sent, received := 0, 0; received < count; time.Sleep(rand.N(20 * time.Second)) {
			for stop := min(sent+10, count); sent < stop; sent++ {
				c.Send(t.Context(), client.Command{Payload: []byte(strconv.Itoa(sent))})
			}
			ctx, cut := context.WithTimeout(t.Context(), 10*time.Second)
			left := 4 + rand.N(20)
			c.Run(ctx, func(e protocol.Envelope) error {
				if e.MovesCursor() && string(e.Payload) != strconv.Itoa(received) || e.Type == protocol.TypeError {
					t.Fatalf("got %+v, want the echo of %d", e, received)
				}
				if e.MovesCursor() {
					received++
				}
				if left--; left == 0 {
					cut()
				}
				return nil
			})
			cut()
		}
		wsExpectHandshakes(s, 1)
	})
}

func TestWebSocketOnValkeyRawClientReturnsToANodeOutsideAnyCluster(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node()
	b, _ := v.node()
	v.plain()
	wsLeaveAndReturn(v.wsStage, "s", a, func() string { return b })
}

// The stored state says that another node has taken over, and has since left a heartbeat unanswered.
func TestWebSocketOnValkeyRawHolderIsFencedAndADeadOneReplaced(t *testing.T) {
	v := newWSValkey(t)
	a, _ := v.node()
	v.plain()
	client, backend := v.open(a, "session_id=s", wsRaw)
	backend.send("kept")
	client.expect("event 1")
	v.valkey.Do("HSET", wsHeadOfS, "connections", `{"open":{"dead":true},"holder":"dead","term":2,"asked":1,"asked_at":1}`)
	backend.write("late")
	if reason := client.expectClose(1013); !strings.Contains(reason, "owner_lost") {
		t.Errorf("the reason is %s", reason)
	}
	client = v.dial(a, "session_id=s", wsRaw)
	client.expect("replaying", "event 1", "replay_complete", "loss recording_interrupted")
	client.until("connected")
	if stored, _ := v.valkey.Do("HGET", wsHeadOfS, "connections").ToString(); !strings.Contains(stored, `"asked":1,`) {
		t.Errorf("the new socket waited for a heartbeat of its own: %s", stored)
	}
}
