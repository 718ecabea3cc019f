package websockets_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketCeilingsAndQueuePositions(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) {
		c.WebSocket.MaxClientConnections, c.WebSocket.MaxWaitingConnections = 4, 2
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Respond(http.Header{protocol.HeaderMaxConnections: {"1"}, protocol.HeaderConnectRPS: {"1000"}}, nil)
		first, _ := s.Open(n.URL(), "session_id=1")
		second, third := s.Dial(n.URL(), "session_id=2"), s.Dial(n.URL(), "session_id=3")
		second.Until("waiting 1")
		third.Until("waiting 2")
		if resp := s.Rejected(n.URL(), "session_id=4", 429, "websocket_waiting"); resp.Header.Get("Retry-After") != "1" {
			t.Errorf("the header is %v", resp.Header)
		}
		want := websocket.Health{
			Enabled: true, Clients: 3, ActiveUpstreams: 1, Waiting: 2, MaxClientConnections: 4, MaxUpstreamConnections: 10000,
			EffectiveMaxUpstreams: 1, ConnectRPS: 20, SlowStartRPS: 1, CurrentRampRPS: 2, EffectiveConnectRPS: 2,
		}
		if got := *wsHealth(s, n.URL()); got != want {
			t.Errorf("health is %+v, want %+v", got, want)
		}
		first.Conn.Close(ws.StatusNormalClosure, "")
		second.Expect("connecting", "connected")
		third.Expect("waiting 1")
		s.Respond(nil, nil)
		s.Accept().Send(`{"type":"aqueduct.capacity","max_connections":5000}`)
		third.Expect("connecting", "connected")
		s.Open(n.URL(), "session_id=4")
		s.Open(n.URL(), "session_id=5")
		s.Rejected(n.URL(), "session_id=6", 429, "websocket_clients")
	})
}

func TestWebSocketBacksOffAndHonoursRetryAfter(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.ReconnectMaxSeconds = 5 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Refuse(nil)
		client := s.Dial(n.URL(), "session_id=s")
		for i, seconds := range []int64{1, 2, 4, 5, 5, 120} {
			e := client.Until("reconnecting")
			if i == 4 {
				s.Refuse(http.Header{"Retry-After": {"120"}})
			}
			start := time.Now()
			client.Until("connecting")
			if ms := e.RetryAfterMS; ms < seconds*1000 || ms > seconds*1100 || time.Since(start).Milliseconds() < ms {
				t.Fatalf("attempt %d: announced %d ms and waited %v, want %d s", i, ms, time.Since(start), seconds)
			}
		}
		if log := strings.Join(n.Log(), "\n"); !strings.Contains(log, "backend handshake failed") || strings.Contains(log, "token=") {
			t.Errorf("the log is:\n%s", log)
		}
	})
}

func TestWebSocketFollowsNoRedirectAndNeedsTheSubprotocol(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Respond(nil, http.RedirectHandler("/elsewhere", http.StatusFound).ServeHTTP)
		client := s.Dial(n.URL(), "session_id=s")
		client.Until("reconnecting")
		if got := len(s.Times()); got != 1 {
			t.Errorf("the backend got %d requests", got)
		}
		s.Respond(nil, func(w http.ResponseWriter, r *http.Request) {
			conn, _ := ws.Accept(w, r, nil)
			conn.Read(t.Context())
		})
		if e := client.Until("backend_protocol"); !strings.HasSuffix(e.Detail, "X-Aqueduct-Upstream-Protocol: raw") {
			t.Errorf("the error does not name the remedy: %q", e.Detail)
		}
		client.ExpectClose(1000)
	})
}

func TestWebSocketCloseCodesPassThrough(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		for _, code := range []ws.StatusCode{1000, 4000, 4999} {
			client, backend := s.Open(n.URL(), fmt.Sprint("session_id=backend", code))
			<-wsFlood(backend, 100, 10)
			backend.Conn.Close(code, "done")
			wsExpectEvents(client, 0, 100)
			if reason := client.ExpectClose(code); reason != "done" {
				t.Errorf("the reason is %q", reason)
			}
			client, backend = s.Open(n.URL(), fmt.Sprint("session_id=client", code))
			client.Command("last")
			client.Conn.Close(code, "bye")
			backend.Expect("command last")
			if reason := backend.ExpectClose(code); reason != "bye" {
				t.Errorf("the reason is %q", reason)
			}
		}
		client, backend := s.Open(n.URL(), "session_id=s")
		for i, end := range []func(){
			func() { backend.Conn.Close(ws.StatusGoingAway, "") },
			func() { backend.Conn.Close(ws.StatusNoStatusRcvd, "") },
			func() { backend.Conn.CloseNow() },
			func() { backend.Send(`{"type":"status"}`); backend.ExpectClose(1002) },
		} {
			end()
			client.Expect("reconnecting")
			if marker := []string{"", "", "loss backend_lost", "loss backend_protocol"}[i]; marker != "" {
				client.Until(marker)
			}
			client.Until("connected")
			backend = s.Accept()
		}
		client.Conn.Close(ws.StatusNoStatusRcvd, "")
		backend.ExpectClose(1001)
	})
}

func TestWebSocketRecordsWhatTheBackendSentBeforeItSawTheClose(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		sent := wsFlood(backend, 9000, 10)
		last := wsExpectEvents(client, 0, 10)
		client.Conn.CloseNow()
		count := <-sent
		wsExpectEvents(s.Dial(n.URL(), wsResume("s", last)), 10, count)
	})
}

func TestWebSocketPingsFindVanishedPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("opens a thousand sessions")
	}
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.SlowStartRPS = 20 }, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		staying := fixture.WSStage{WSBackend: s.WSBackend, Transport: f.Transport("staying.test")}
		survivor, _ := staying.Open(n.URL(), "session_id=staying")
		var last protocol.Envelope
		for i := range 999 {
			client, backend := s.Open(n.URL(), "session_id="+strconv.Itoa(i))
			backend.Event("e")
			last = client.Expect("event e")
		}
		time.Sleep(2 * time.Minute)
		if got := n.Gauge("aquifer_websocket_clients"); got != 1000 {
			t.Fatalf("%v idle sockets are left", got)
		}
		f.Net.Cut(n.Machine, f.Net.Machine("client.test"))
		time.Sleep(61 * time.Second)
		if h := wsHealth(staying, n.URL()); h.Clients != 1 || h.ActiveUpstreams != 1 {
			t.Fatalf("after two missed pongs health is %+v", h)
		}
		staying.Open(n.URL(), wsResume("998", last))
		f.Net.Cut(n.Machine, f.Net.Machine("backend.test"))
		survivor.Expect("reconnecting")
	})
}

func TestWebSocketReconnectStormIsPaced(t *testing.T) {
	if testing.Short() {
		t.Skip("opens a thousand sessions")
	}
	const clients, rps = 1000, 25
	setRate := func(c *node.Config) { c.WebSocket.ConnectRPS = rps } // quick handshakes may exceed the default
	fixture.RunWS(t, setRate, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		for round := range 2 {
			for i := range clients {
				client, _ := s.Try(n.URL(), "session_id="+strconv.Itoa(i))
				go func() {
					for err := error(nil); err == nil; {
						_, _, err = client.Conn.Read(context.Background())
					}
				}()
			}
			f.Until(time.Minute, "all are connected", func() bool { return len(s.Times()) == (round+1)*clients })
			n.Stop()
			n.Start()
		}
		times := s.Times()[clients:]
		if gap := times[1].Sub(times[0]); gap < time.Second {
			t.Errorf("the second handshake came after %v", gap)
		}
		for i := rps; i < len(times); i++ {
			if span := times[i].Sub(times[i-rps]); span < time.Second {
				t.Fatalf("%d handshakes within %v", rps+1, span)
			}
		}
	})
}

func TestWebSocketShutdownWarnsAndCloses(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.DrainGraceSeconds = 2 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		var others []*fixture.WSPeer
		for i := range 50 {
			other, _ := s.Open(n.URL(), "session_id="+strconv.Itoa(i))
			others = append(others, other)
		}
		s.Try(n.URL(), "session_id=deaf") // it never answers the close frame
		start := time.Now()
		n.Leave()
		if e := client.Expect("server_draining"); e.RetryAfterMS != 2000 {
			t.Errorf("the status is %+v", e)
		}
		h := s.Rejected(n.URL(), "", 503, "draining").Header
		if h.Get("Retry-After") != "1" || h.Get("X-Aqueduct-Node-State") != "draining" || h.Get("X-Aquifer-Node-State") != "draining" {
			t.Errorf("the header is %v", h)
		}
		client.Command("late")
		client.Expect("server_draining late")
		backend.Event("still")
		client.Expect("event still")
		client.ExpectClose(1012)
		backend.ExpectClose(1001)
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("closed after %v", took)
		}
		for _, other := range others {
			other.Expect("server_draining")
			other.ExpectClose(1012)
		}
		if took := n.Left(start); took > 6*time.Second {
			t.Errorf("the node stopped after %v", took)
		}
	})
}

func TestWebSocketGraceFitsTheShutdownTimeout(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) {
		c.WebSocket.DrainGraceSeconds, c.ShutdownTimeoutSeconds = 60, 4
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, _ := s.Open(n.URL(), "session_id=s")
		if took := n.Stop(); took > 4*time.Second {
			t.Errorf("the node stopped after %v", took)
		}
		client.Expect("server_draining")
		client.ExpectClose(1012)
	})
}
