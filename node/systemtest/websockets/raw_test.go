package websockets_test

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
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

var wsRaw = fixture.WSHeader(protocol.HeaderUpstreamProtocol, protocol.UpstreamRaw)

// plain makes the backend an ordinary WebSocket server. Its peers show a message as the type "text" or "binary" with the
// message as its ID.
func plain(s fixture.WSStage) {
	s.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
		conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{"chat"}})
		if err != nil {
			return
		}
		context.AfterFunc(s.T.Context(), func() { conn.CloseNow() })
		p := &fixture.WSPeer{T: s.T, Conn: conn, Header: r.Header, Inbox: make(chan protocol.Envelope, 1024)}
		s.Conns <- p
		defer close(p.Inbox)
		names := map[ws.MessageType]protocol.Type{ws.MessageText: "text", ws.MessageBinary: "binary"}
		for {
			kind, data, err := conn.Read(context.Background())
			if p.Err = err; err != nil {
				return
			}
			p.Inbox <- protocol.Envelope{Type: names[kind], MessageID: string(data)}
		}
	})
}

func runRaw(t *testing.T, edit func(*node.Config), play func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage)) {
	t.Helper()
	fixture.RunWS(t, edit, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		plain(s)
		play(t, f, n, s)
	})
}

// wsExpectHandshakes checks how many connections the backend has seen in all.
func wsExpectHandshakes(s fixture.WSStage, want int) {
	s.T.Helper()
	if got := len(s.Times()); got != want {
		s.T.Fatalf("the backend got %d handshakes, want %d", got, want)
	}
}

func TestWebSocketRawMessagesKeepTheirForm(t *testing.T) {
	runRaw(t, func(c *node.Config) {
		c.WebSocket.DefaultUpstream, c.WebSocket.DefaultUpstreamProtocol = "ws://backend.test", "raw"
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Rejected(n.URL(), "session_id=s", 400, "X-Aqueduct-Upstream-Protocol must be", fixture.WSHeader(protocol.HeaderUpstreamProtocol, "mqtt"))
		client := s.Dial(n.URL(), "session_id=s", fixture.WSHeader(protocol.HeaderUpstreamURL, ""), fixture.WSHeader("Authorization", "Bearer t"),
			func(o *ws.DialOptions) {
				o.Subprotocols = []string{protocol.Subprotocol, protocol.TokenSubprotocolPrefix + "eA", "other", "chat"}
			})
		connected, backend := client.Until("connected"), s.Accept()
		if h := backend.Header; connected.Subprotocol != "chat" || h.Get("Sec-WebSocket-Protocol") != "other,chat" || h.Get("Authorization") != "Bearer t" {
			t.Errorf("the status is %+v and the backend got %v", connected, h)
		}
		for i, c := range []struct{ kind, message, payload string }{
			{"text", `{ "a":1.0 }`, `{ "a":1.0 }`}, {"text", `"hi"`, `"hi"`}, {"text", "hi", `{"$text":"hi"}`}, {"text", "", `{"$text":""}`},
			{"text", `{"$binary":7}`, `{"$text":"{\"$binary\":7}"}`}, {"binary", "\x00\xff", `{"$binary":"AP8="}`},
		} {
			id := strconv.Itoa(i + 1)
			client.Send(fixture.WSMessage("command", id, c.payload))
			backend.Expect(c.kind + " " + c.message)
			backend.Conn.Write(t.Context(), map[string]ws.MessageType{"text": ws.MessageText, "binary": ws.MessageBinary}[c.kind], []byte(c.message))
			if e := client.Expect("command_recorded "+id, "event "+id); string(e.Payload) != c.payload {
				t.Errorf("%q became %s, want %s", c.message, e.Payload, c.payload)
			}
		}
		for _, payload := range []string{`{"$binary":"?"}`, `{"$text":null}`, `{"$text":"a","b":"c"}`} {
			client.Send(fixture.WSMessage("command", "bad", payload))
			client.Expect("invalid_message bad")
		}
	})
}

// wsLeaveAndReturn cuts a raw session's socket at one node and continues at another, on one backend connection.
func wsLeaveAndReturn(s fixture.WSStage, session, first string, second func() string) {
	s.T.Helper()
	client, backend := s.Open(first, "session_id="+session, wsRaw)
	client.Send(fixture.WSMessage("command", "c1", "1"))
	backend.Expect("text 1")
	backend.Send("a")
	last := client.Expect("command_recorded c1", "event 1")
	client.Conn.CloseNow()
	backend.Send("b")
	client = s.Dial(second(), wsResume(session, last), wsRaw)
	client.Until("event 2")
	client.Send(fixture.WSMessage("command", "c1", "1"))
	client.Until("command_recorded c1")
	go func() {
		for i := 2; i < 300; i++ { // more than may wait in the transcript
			client.Write(fixture.WSMessage("command", "c"+strconv.Itoa(i), strconv.Itoa(i)))
		}
	}()
	for i := 2; i < 300; i++ {
		backend.Expect("text " + strconv.Itoa(i))
		client.Until("command_recorded c" + strconv.Itoa(i))
	}
	backend.Send("c")
	client.Until("event 3")
	client.Send(fixture.WSMessage("command", "last", "0"))
	client.Conn.Close(4000, "bye")
	backend.Expect("text 0")
	if reason := backend.ExpectClose(4000); reason != "bye" {
		s.T.Errorf("the reason is %q", reason)
	}
	wsExpectHandshakes(s, 1)
}

func TestWebSocketRawClientReturnsThroughAnotherNode(t *testing.T) {
	runWSCluster(t, func(_ *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, session string) {
		plain(s)
		wsLeaveAndReturn(s, session, owner.URL(), func() string { time.Sleep(59 * time.Second); return entry.URL() })
	})
}

func TestWebSocketRawClientFindsItsConnectionAfterANodeHasJoined(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		a, s := f.Node("a", wsGossipMember(f)), fixture.NewWSStage(t, f)
		plain(s)
		time.Sleep(time.Minute)
		wsLeaveAndReturn(s, wsSessionOfB(), a.URL(), func() string {
			b := f.Node("b", wsGossipMember(f))
			time.Sleep(30 * time.Second)
			return b.URL()
		})
	})
}

func TestWebSocketRawClientReturnsWhileItsOldSocketLooksOpen(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		_, backend := s.Open(n.URL(), "session_id=s", wsRaw)
		f.Net.Cut(n.Machine, f.Net.Machine("client.test"))
		backend.Send("a")
		moved := fixture.WSStage{WSBackend: s.WSBackend, Transport: f.Transport("moved.test")}
		client := moved.Dial(n.URL(), "session_id=s", wsRaw)
		client.Until("event 1")
		time.Sleep(time.Hour)
		backend.Send("b")
		client.Until("event 2")
		if h := wsHealth(moved, n.URL()); h.Clients != 1 || h.Held != 0 || h.ActiveUpstreams != 1 {
			t.Errorf("health is %+v", h)
		}
		start := time.Now()
		client.Conn.CloseNow()
		if backend.ExpectClose(1001); time.Since(start) < time.Minute || time.Since(start) > 65*time.Second {
			t.Errorf("the connection was held for %v", time.Since(start))
		}
		wsExpectHandshakes(s, 1)
	})
}

func TestWebSocketRawSessionSaysWhyItsConnectionIsGone(t *testing.T) {
	for want, lose := range map[string]func(n *nodetest.Node, s fixture.WSStage, client, backend *fixture.WSPeer){
		"grace_expired": func(_ *nodetest.Node, _ fixture.WSStage, client, _ *fixture.WSPeer) {
			client.Conn.CloseNow()
			time.Sleep(time.Minute)
		},
		"hold_limit": func(n *nodetest.Node, s fixture.WSStage, client, _ *fixture.WSPeer) {
			other, _ := s.Open(n.URL(), "session_id=other", wsRaw)
			other.Conn.CloseNow()
			time.Sleep(time.Second)
			client.Conn.CloseNow()
		},
		"client_closed": func(_ *nodetest.Node, _ fixture.WSStage, client, backend *fixture.WSPeer) {
			client.Conn.Close(1000, "")
			backend.ExpectClose(1000)
		},
		"backend_lost": func(_ *nodetest.Node, _ fixture.WSStage, client, backend *fixture.WSPeer) {
			client.Conn.CloseNow()
			backend.Conn.CloseNow()
		},
		"backend_closed 1011 oops": func(_ *nodetest.Node, _ fixture.WSStage, client, backend *fixture.WSPeer) {
			client.Conn.CloseNow()
			backend.Conn.Close(1011, "oops")
		},
		"server_draining": func(n *nodetest.Node, _ fixture.WSStage, client, _ *fixture.WSPeer) {
			client.Conn.CloseNow()
			n.Stop()
			n.Start()
		},
		"recording_interrupted": func(n *nodetest.Node, _ fixture.WSStage, _, _ *fixture.WSPeer) { n.Kill(nodetest.PowerCut); n.Start() },
	} {
		runRaw(t, func(c *node.Config) { c.WebSocket.HoldMaxSessions = 1 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
			client, backend := s.Open(n.URL(), "session_id=s", wsRaw)
			client.Command("c1")
			backend.Expect("text {}")
			backend.Send("old")
			last := client.Expect("command_recorded c1", "event 1")
			lose(n, s, client, backend)
			time.Sleep(time.Second)
			client = s.Dial(n.URL(), wsResume("s", last), wsRaw)
			e := client.Until("loss " + strings.Fields(want)[0])
			if got := strings.TrimSuffix(fmt.Sprint(e.Reason, " ", e.Code, " ", e.Detail), " 0 "); got != want || e.StreamID.Seq%1000 != last.StreamID.Seq+1 { // a restart adds thousands
				t.Errorf("the marker is %+v, want %s", e, want)
			}
			client.Until("connected")
			s.Accept().Send("new")
			client.Expect("event 1")
		})
	}
}

func TestWebSocketRawBackendEndsItsSessionForAnAbsentClient(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s", wsRaw)
		client.Conn.CloseNow()
		backend.Send("last")
		backend.Conn.Close(4002, "done")
		time.Sleep(time.Hour)
		client = s.Dial(n.URL(), "session_id=s", wsRaw)
		client.Expect("replaying", "event 1", "replay_complete")
		if reason := client.ExpectClose(4002); reason != "done" {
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
		runRaw(t, limit, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
			leave := func(session string) {
				client, backend := s.Open(n.URL(), "session_id="+session, wsRaw)
				client.Conn.CloseNow()
				time.Sleep(time.Second)
				for range 200 {
					backend.Send("1234567890")
				}
				time.Sleep(time.Second)
			}
			leave("returns")
			if got, h := n.Gauge("aquifer_websocket_messages_total"), wsHealth(s, n.URL()); got != recorded || h.Held != 1 || h.Clients != 0 {
				t.Fatalf("%v messages were recorded, want %v; health is %+v", got, recorded, h)
			}
			start := time.Now()
			wsExpectEvents(s.Dial(n.URL(), "session_id=returns", wsRaw), 1, 201)
			if took := time.Since(start); took > time.Second {
				t.Errorf("catching up took %v", took)
			}
			leave("late")
			time.Sleep(time.Minute)
			late := s.Dial(n.URL(), "session_id=late", wsRaw)
			wsExpectEvents(late, 1, int(recorded)+1)
			late.Expect("loss grace_expired")
		})
	}
}

// Each run of the Go client is cut after a random number of messages, with commands and their echoes in flight.
func TestWebSocketRawSessionIsExactlyOnceAcrossCuts(t *testing.T) {
	runRaw(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		const count = 400
		c, err := client.New(client.Config{
			URL: n.URL(), SessionID: "s", Upstream: s.URL, Raw: true, HTTPClient: &http.Client{Transport: s.Transport},
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			backend := <-s.Conns
			for e := range backend.Inbox {
				backend.Write(e.MessageID)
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
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	b, _ := v.Node()
	plain(v.WSStage)
	wsLeaveAndReturn(v.WSStage, "s", a, func() string { return b })
}

// The stored state says that another node has taken over, and has since left a heartbeat unanswered.
func TestWebSocketOnValkeyRawHolderIsFencedAndADeadOneReplaced(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	plain(v.WSStage)
	client, backend := v.Open(a, "session_id=s", wsRaw)
	backend.Send("kept")
	client.Expect("event 1")
	v.Valkey.Do("HSET", wsHeadOfS, "connections", `{"open":{"dead":true},"holder":"dead","term":2,"asked":1,"asked_at":1}`)
	backend.Write("late")
	if reason := client.ExpectClose(1013); !strings.Contains(reason, "owner_lost") {
		t.Errorf("the reason is %s", reason)
	}
	client = v.Dial(a, "session_id=s", wsRaw)
	client.Expect("replaying", "event 1", "replay_complete", "loss recording_interrupted")
	client.Until("connected")
	if stored, _ := v.Valkey.Do("HGET", wsHeadOfS, "connections").ToString(); !strings.Contains(stored, `"asked":1,`) {
		t.Errorf("the new socket waited for a heartbeat of its own: %s", stored)
	}
}
