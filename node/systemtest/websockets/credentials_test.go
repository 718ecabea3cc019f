package websockets_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// gatedChat is a session whose backend accepts the tokens that start with "ada". It closes a socket with the token
// "late" after the upgrade, and rejects all others.
type gatedChat struct {
	fixture.WSStage
	raw   bool
	query string
	// first and second are the nodes that the sockets reach.
	first, second string
}

func (c gatedChat) serve() {
	c.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("Authorization")
		if !strings.HasPrefix(token, "ada") && token != "late" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
		if err != nil {
			return
		}
		if token == "late" {
			conn.Close(ws.StatusPolicyViolation, "")
			return
		}
		context.AfterFunc(c.T.Context(), func() { conn.CloseNow() })
		c.Conns <- (&fixture.WSPeer{T: c.T, Conn: conn, Header: r.Header}).Listen()
	})
}

func (c gatedChat) as(token string) func(*ws.DialOptions) {
	return func(o *ws.DialOptions) {
		if fixture.WSHeader("Authorization", token)(o); c.raw {
			wsRaw(o)
		}
	}
}

// say sends a command, which is the next one that the backend gets.
func (c gatedChat) say(client, backend *fixture.WSPeer, id string) {
	c.T.Helper()
	client.Send(fixture.WSMessage("command", id, fixture.WSMessage("command", id, "0")))
	client.Until("command_recorded " + id)
	backend.Expect("command " + id)
}

// start opens Ada's socket, and records the event 1.
func (c gatedChat) start() (client, backend *fixture.WSPeer) {
	c.T.Helper()
	client, backend = c.Open(c.first, c.query, c.as("ada"))
	backend.Event("1")
	client.Expect("event 1")
	return client, backend
}

func (c gatedChat) refused(query, token string) {
	c.T.Helper()
	client := c.Dial(c.second, query, c.as(token))
	client.Write(fixture.WSMessage("command", "intrusion", "0"))
	client.Expect("backend_refused")
	client.ExpectClose(4403)
}

// eachChat plays a scenario with both backend protocols, at one node, through a bridge, and at two nodes with Valkey.
func eachChat(t *testing.T, play func(t *testing.T, c gatedChat)) {
	for name, raw := range map[string]bool{"raw": true, "aqueduct.v1": false} {
		start := func(t *testing.T, s fixture.WSStage, session, first, second string) {
			c := gatedChat{s, raw, "session_id=" + session, first, second}
			c.serve()
			play(t, c)
		}
		t.Run(name+"/node", func(t *testing.T) {
			fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
				start(t, s, "s", n.URL(), n.URL())
			})
		})
		t.Run(name+"/bridge", func(t *testing.T) {
			runWSCluster(t, func(t *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, session string) {
				start(t, s, session, owner.URL(), entry.URL())
			})
		})
		t.Run(name+"/valkey", func(t *testing.T) {
			v := fixture.NewWSValkey(t)
			a, _ := v.Node()
			b, _ := v.Node()
			start(t, v.WSStage, "s", a, b)
		})
	}
}

func TestWebSocketWithRejectedCredentialsReadsAndSendsNothing(t *testing.T) {
	eachChat(t, func(_ *testing.T, c gatedChat) {
		ada, backend := c.start()
		for _, token := range []string{"bob", "", "late"} {
			c.refused(c.query, token)
		}
		c.refused(c.query+"&after=1-1", "bob") // a replay gap would show the transcript's bounds
		c.say(ada, backend, "c1")
	})
}

func TestWebSocketWithARenewedTokenResumesAndReplacesTheOthers(t *testing.T) {
	eachChat(t, func(t *testing.T, c gatedChat) {
		old, oldBackend := c.start()
		renewed := c.Dial(c.second, c.query, c.as("ada2"))
		backend := c.Accept()
		if got := backend.Header.Get(protocol.HeaderLastMessageID); !c.raw && got != "1" {
			t.Errorf("the backend is to resume after %q", got)
		}
		old.Write(fixture.WSMessage("command", "stale", "0"))
		oldBackend.Write(fixture.WSMessage("event", "stale", "0"))
		renewed.Until("event 1")
		renewed.Until("loss replaced")
		renewed.Until("connected")
		backend.Event("1")
		renewed.Expect("event 1")
		c.say(renewed, backend, "c1")
		old.ExpectClose(protocol.CloseReplaced)
		oldBackend.ExpectClose(ws.StatusGoingAway)
		if n := len(c.Times()); n != 2 {
			t.Errorf("the backend got %d handshakes, want 2", n)
		}
		c.Refuse(nil)
		c.Rejected(c.first, c.query, 503, "must accept the new credentials", c.as("ada"))
		c.Dial(c.first, c.query, c.as("ada2")).Until("event 1")
	})
}

func TestWebSocketCannotBringABackendOfItsOwn(t *testing.T) {
	eachChat(t, func(_ *testing.T, c gatedChat) {
		c.start()
		other := fixture.WSHeader(protocol.HeaderUpstreamURL, strings.Replace(c.URL, "/socket", "/public", 1))
		c.Rejected(c.second, c.query, 400, "must name the session's backend", c.as("ada2"), other)
		c.Dial(c.second, c.query, c.as("ada"), other).Until("event 1") // the backend has moved
	})
}

func TestWebSocketCommandsOfUnacceptedCredentialsReachNoOtherConnection(t *testing.T) {
	eachChat(t, func(_ *testing.T, c gatedChat) {
		c.Refuse(http.Header{"Retry-After": {"600"}})
		bob := c.Dial(c.first, c.query, c.as("bob"))
		bob.Until("reconnecting")
		bob.Command("planted")
		bob.Expect("command_recorded planted")

		c.serve()
		ada := c.Dial(c.second, c.query, c.as("ada"))
		backend := c.Accept()
		bob.ExpectClose(protocol.CloseReplaced)
		if !c.raw {
			ada.Until("maybe_executed planted")
		}
		ada.Until("loss replaced")
		ada.Until("connected")
		c.say(ada, backend, "c1")
	})
}

func TestWebSocketQueuedCommandOutlastsARenewedToken(t *testing.T) {
	eachChat(t, func(_ *testing.T, c gatedChat) {
		ada, backend := c.start()
		time.Sleep(time.Second) // the node's timer for a backend that refuses after the upgrade
		c.Refuse(http.Header{"Retry-After": {"600"}})
		backend.Conn.Close(ws.StatusGoingAway, "")
		if c.raw {
			ada.Until("loss backend_closed")
		}
		ada.Until("reconnecting")
		ada.Until("reconnecting")
		ada.Send(fixture.WSMessage("command", "c1", fixture.WSMessage("command", "c1", "0")))
		ada.Until("command_recorded c1")
		c.serve()
		c.Dial(c.second, c.query, c.as("ada2"))
		c.Accept().Expect("command c1")
	})
}

// runRawChat plays a scenario at one node with a raw backend.
func runRawChat(t *testing.T, play func(t *testing.T, n *nodetest.Node, c gatedChat)) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		c := gatedChat{s, true, "session_id=s", n.URL(), n.URL()}
		c.serve()
		play(t, n, c)
	})
}

func TestWebSocketHeldConnectionWaitsForItsOwnCredentials(t *testing.T) {
	runRawChat(t, func(t *testing.T, n *nodetest.Node, c gatedChat) {
		ada, backend := c.start()
		ada.Conn.CloseNow()
		time.Sleep(time.Second)
		c.refused(c.query, "bob")
		ada = c.Dial(c.first, c.query, c.as("ada"))
		ada.Until("event 1")
		c.say(ada, backend, "c1")
		ada.Conn.CloseNow()
		time.Sleep(10 * time.Second)

		c.Dial(c.first, c.query, c.as("ada2")).Until("event 1")
		backend.ExpectClose(ws.StatusGoingAway)
		time.Sleep(time.Second)
		if held, open := n.Gauge("aquifer_websocket_held"), n.Gauge("aquifer_websocket_upstreams"); held != 0 || open != 1 {
			t.Errorf("%v connections are held, and %v open", held, open)
		}
	})
}

func TestWebSocketClosedAfterTheUpgradeIsNotAccepted(t *testing.T) {
	runRawChat(t, func(_ *testing.T, _ *nodetest.Node, c gatedChat) {
		bob := c.Dial(c.first, c.query, c.as("late"))
		bob.Until("loss backend_closed")
		bob.Until("reconnecting")
		bob.Command("planted")
		bob.Expect("command_recorded planted")
		ada := c.Dial(c.first, c.query, c.as("ada"))
		ada.Until("loss backend_closed")
		ada.Until("loss replaced")
		c.say(ada, c.Accept(), "c1")
	})
}

func TestWebSocketSurvivesABackendThatClosesTheReplacedConnection(t *testing.T) {
	runRawChat(t, func(_ *testing.T, _ *nodetest.Node, c gatedChat) {
		_, old := c.start()
		next := make(chan *fixture.WSPeer, 1)
		go func() {
			next <- <-c.Conns
			old.Conn.Close(4000, "another login")
		}()
		ada := c.Dial(c.first, c.query, c.as("ada2"))
		ada.Until("event 1")
		ada.Until("loss replaced")
		c.say(ada, <-next, "c1")
	})
}

func TestWebSocketCredentialsOutlastARestart(t *testing.T) {
	runRawChat(t, func(_ *testing.T, n *nodetest.Node, c gatedChat) {
		c.start()
		n.Stop()
		n.Start()
		c.refused(c.query, "bob")
		c.Refuse(nil)
		c.Dial(c.first, c.query, c.as("ada")).Until("event 1")
	})
}

func TestWebSocketCredentialsAreAllThatCanNameAUser(t *testing.T) {
	runRawChat(t, func(_ *testing.T, _ *nodetest.Node, c gatedChat) {
		c.Refuse(nil)
		cookie := fixture.WSHeader("Cookie", "_ga=1; sid=ada; lang=en")
		c.Dial(c.first, c.query, c.as("ada"), cookie).Until("reconnecting")
		for _, same := range [][2]string{
			{"X-Request-ID", "1"}, {"X-Amzn-Trace-Id", "1"}, {"traceparent", "1"}, {"X-Forwarded-For", "192.0.2.1"},
			{"CF-Connecting-IP", "192.0.2.1"}, {"User-Agent", "new"}, {"Cookie", "lang=en; sid=ada; _ga_X1=2; AWSALB=3"},
		} {
			c.Dial(c.first, c.query, c.as("ada"), cookie, fixture.WSHeader(same[0], same[1])).Expect("replaying")
		}
		for _, other := range []func(*ws.DialOptions){
			fixture.WSHeader("X-User", "bob"), fixture.WSHeader("X-Forwarded-User", "bob"),
			fixture.WSHeader("Cookie", "sid=bob"), fixture.WSHeader("Cookie", "sid=ada; _game_session=bob"),
			fixture.WSHeader("Origin", "https://other.test"),
			fixture.WSHeader(protocol.HeaderUpstreamURL, c.URL+"2"),
			fixture.WSHeader(protocol.HeaderUpstreamURL, "ws://bob:pw@backend.test/socket?token=secret"),
			fixture.WSHeader(protocol.HeaderUpstreamURL, "ws://backend.test/bob?token=secret"),
			func(o *ws.DialOptions) { o.Subprotocols = append(o.Subprotocols, "bearer.bob") },
		} {
			c.Rejected(c.first, c.query, 503, "must accept the new credentials", c.as("ada"), cookie, other)
		}
	})
}

func TestWebSocketFollowsANewDefaultBackend(t *testing.T) {
	runRawChat(t, func(_ *testing.T, n *nodetest.Node, c gatedChat) {
		c.start()
		n.Stop()
		n.Configure(func(cfg *node.Config) { cfg.WebSocket.DefaultUpstream = "ws://backend.test/v2" })
		n.Start()
		c.Dial(c.first, c.query, c.as("ada2"), fixture.WSHeader(protocol.HeaderUpstreamURL, "")).Until("event 1")
	})
}

// A node of v0.12.0 drops the credentials from the stored state when it changes that.
func TestWebSocketOnValkeyWithoutStoredCredentialsAsksTheBackend(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	c := gatedChat{v.WSStage, true, "session_id=s", a, a}
	c.serve()
	ada, _ := c.Open(a, c.query, c.as("ada-secret"))
	stored, _ := v.Valkey.Do("HGET", wsHeadOfS, "connections").ToString()
	if !strings.Contains(stored, `"owner"`) || strings.Contains(stored, "secret") {
		t.Errorf("the stored state is %s", stored)
	}
	ada.Conn.CloseNow()
	v.Valkey.Do("HSET", wsHeadOfS, "connections", `{"open":{"old":true},"holder":"old","term":2,"generation":1}`)
	c.refused(c.query, "bob")
	ada = c.Dial(a, c.query, c.as("ada"))
	ada.Until("loss replaced")
	c.say(ada, c.Accept(), "c1")
}
