package websockets_test

import (
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// wsHeadOfS is the key of the hash beside the stream of the session "s".
const wsHeadOfS = "aqueduct:ws:{" + wsStreamOfS + "}:head"

func TestWebSocketResendingBackendLosesAndRepeatsNothing(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Respond(http.Header{protocol.HeaderResume: {"true"}}, nil)
		client, backend := s.Open(n.URL(), "session_id=s")
		backend.Event("e1")
		backend.Event("e 2é%")
		last := client.Expect("event e1", "event e 2é%")
		for i := range 30 {
			client.Command(strconv.Itoa(i))
			client.Expect("command_recorded " + strconv.Itoa(i))
		}
		n.Kill(nodetest.PowerCut)
		n.Start()
		client = s.Dial(n.URL(), wsResume("s", last))
		client.Expect("replaying", "replay_complete")
		for i := range 30 {
			client.Expect("maybe_executed " + strconv.Itoa(i))
		}
		client.Expect("connecting", "connected")
		again := s.Accept()
		if first, id := backend.Header.Values(protocol.HeaderLastMessageID), again.Header.Get(protocol.HeaderLastMessageID); first != nil || id != "e%202%C3%A9%25" {
			t.Errorf("the handshakes named %q and %q", first, id)
		}
		again.Event("e1")
		again.Event("e3")
		client.Expect("event e3")

		s.Respond(http.Header{protocol.HeaderResume: {"false"}}, nil)
		again.Conn.CloseNow()
		client.Until("loss backend_lost")
		again = s.Accept()
		again.Event("e3")
		again.Event("e4")
		client.Expect("connected", "event e4")
	})
}

// The node is killed at each disk operation from the client's handshake on, while the backend sends an event at once.
func TestWebSocketEventIsRecordedOrMarkedWhereverTheNodeDies(t *testing.T) {
	for step := range int64(8) {
		fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
			s.Refuse(http.Header{"Retry-After": {"5"}})
			s.Dial(n.URL(), "session_id=s").Until("reconnecting")
			var operations, sent atomic.Int64
			s.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
				if conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}}); err == nil {
					sent.Add(1)
					conn.Write(t.Context(), ws.MessageText, []byte(fixture.WSMessage("event", "e", "1")))
					conn.Read(t.Context())
				}
			})
			n.Disk.Tap(func() {
				if operations.Add(1) == step+1 {
					n.Kill(nodetest.PowerCut)
				}
			})
			time.Sleep(10 * time.Second)
			n.Kill(nodetest.PowerCut)
			n.Disk.Tap(nil)
			n.Start()
			s.Respond(nil, nil)
			client, markers := s.Dial(n.URL(), "session_id=s"), 0
			for e, _ := client.Next(); e.State != protocol.StateConnected; e, _ = client.Next() {
				if e.Type == protocol.TypeLoss {
					markers++
				}
			}
			if markers > 1 || int64(markers) < sent.Load() {
				t.Errorf("at operation %d: %d markers for %d connections", step, markers, sent.Load())
			}
		})
	}
}

func TestWebSocketStoreOutageLeavesOneMarkerAtItsPosition(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		n.MayFail = true
		client, backend := s.Open(n.URL(), "session_id=s")
		backend.Event("before")
		client.Expect("event before")
		n.Disk.Break(syscall.ENOSPC, nil)
		backend.Event("lost")
		client.ExpectClose(1013)
		n.Disk.Break(nil, nil)
		time.Sleep(2 * time.Second)
		client = s.Dial(n.URL(), "session_id=s")
		s.Accept().Event("after")
		client.Expect("replaying", "event before", "replay_complete", "connecting", "loss recording_interrupted", "connected", "event after")
		n.Stop()
		n.Start()
		s.Dial(n.URL(), "session_id=s").Expect("replaying", "event before", "loss recording_interrupted", "event after", "replay_complete", "connecting", "connected")
	})
}

func TestWebSocketRefusalEndsTheRunUntilTheClientRenewsItsToken(t *testing.T) {
	for _, status := range []int{401, 403} {
		fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
			s.Respond(nil, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
			plain := s.Dial(n.URL(), "session_id=other", wsRaw)
			plain.Until("backend_refused")
			plain.ExpectClose(ws.StatusCode(4000 + status))

			token := "old"
			c, _ := client.New(client.Config{
				URL: n.URL(), SessionID: "s", Upstream: s.URL, HTTPClient: &http.Client{Transport: s.Transport}, Authorization: func() string { return token },
			})
			c.Send(t.Context(), client.Command{ID: "c1", Payload: []byte("1")})
			ignore := func(protocol.Envelope) error { return nil }
			if refused, ok := errors.AsType[*client.RefusedError](c.Run(t.Context(), ignore)); !ok || refused.Status != status {
				t.Fatalf("Run returned %v", refused)
			}
			time.Sleep(time.Hour)
			wsExpectHandshakes(s, 2)
			token = "new"
			s.Respond(nil, nil)
			go c.Run(t.Context(), ignore)
			backend := s.Accept()
			if backend.Expect("command c1"); backend.Header.Get("Authorization") != "new" {
				t.Errorf("the backend got %v", backend.Header)
			}
			synctest.Wait() // the recorded command can reach the backend before the client's handshake has ended
			c.Close()
			backend.ExpectClose(1000)
		})
	}
}

func TestWebSocketTrimmedCommandsCauseNoGap(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.StreamMaxEvents = 10 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		backend.Event("e1")
		last := client.Expect("event e1")
		for i := range 50 {
			client.Command(strconv.Itoa(i))
			client.Expect("command_recorded " + strconv.Itoa(i))
		}
		backend.Event("e2")
		client.Expect("event e2")
		s.Dial(n.URL(), wsResume("s", last)).Expect("replaying", "event e2", "replay_complete")
		last.StreamID.Seq--
		s.Rejected(n.URL(), wsResume("s", last), 409, "replay_gap")
	})
}

func TestWebSocketCommandOfAWaitingSocketUsesAnIdleConnection(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.MaxUpstreamConnections = 1 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		_, backend := s.Open(n.URL(), "session_id=s")
		waiting := s.Dial(n.URL(), "session_id=s")
		waiting.Command("c1")
		waiting.Conn.Close(1001, "")
		backend.Expect("command c1")
	})
}

func TestWebSocketOnValkeyForwardsOnceAfterALostClaim(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	client, backend := v.Open(a, "session_id=s")
	client.Command("c1")
	backend.Expect("command c1")
	v.Valkey.Do("HSET", wsHeadOfS, "claimed", "0")
	client.Command("c2")
	backend.Expect("command c2")
}

func TestWebSocketOnValkeyMarksALostTail(t *testing.T) {
	v := fixture.NewWSValkey(t)
	a, _ := v.Node()
	client, backend := v.Open(a, "session_id=s")
	_, last := wsRelayEvents(client, backend, 3)
	v.Valkey.Do("EVAL", "redis.call('XDEL', KEYS[1], ARGV[1]); redis.call('HSET', KEYS[2], 'newest', 2)", "2", wsStreamOfS, wsHeadOfS, last.StreamID.String())
	backend.Event("after")
	client.Expect("replay_complete", "loss transcript_lost", "event after")
}
