package nodetest_test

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
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketCeilingsAndQueuePositions(t *testing.T) {
	runWS(t, func(c *node.Config) {
		c.WebSocket.MaxClientConnections, c.WebSocket.MaxWaitingConnections = 4, 2
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.respond(http.Header{protocol.HeaderMaxConnections: {"1"}, protocol.HeaderConnectRPS: {"1000"}}, nil)
		first, _ := s.open(n.URL(), "session_id=1")
		second, third := s.dial(n.URL(), "session_id=2"), s.dial(n.URL(), "session_id=3")
		second.until("waiting 1")
		third.until("waiting 2")
		if resp := s.rejected(n.URL(), "session_id=4", 429, "websocket_waiting"); resp.header.Get("Retry-After") != "1" {
			t.Errorf("the header is %v", resp.header)
		}
		want := websocket.Health{
			Enabled: true, Clients: 3, ActiveUpstreams: 1, Waiting: 2, MaxClientConnections: 4, MaxUpstreamConnections: 10000,
			EffectiveMaxUpstreams: 1, ConnectRPS: 20, SlowStartRPS: 1, CurrentRampRPS: 2, EffectiveConnectRPS: 2,
		}
		if got := *wsHealth(s, n.URL()); got != want {
			t.Errorf("health is %+v, want %+v", got, want)
		}
		first.conn.Close(ws.StatusNormalClosure, "")
		second.expect("connecting", "connected")
		third.expect("waiting 1")
		s.respond(nil, nil)
		s.accept().send(`{"type":"aqueduct.capacity","max_connections":5000}`)
		third.expect("connecting", "connected")
		s.open(n.URL(), "session_id=4")
		s.open(n.URL(), "session_id=5")
		s.rejected(n.URL(), "session_id=6", 429, "websocket_clients")
	})
}

func TestWebSocketBacksOffAndHonoursRetryAfter(t *testing.T) {
	runWS(t, func(c *node.Config) { c.WebSocket.ReconnectMaxSeconds = 5 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.refuse(nil)
		client := s.dial(n.URL(), "session_id=s")
		for i, seconds := range []int64{1, 2, 4, 5, 5, 120} {
			e := client.until("reconnecting")
			if i == 4 {
				s.refuse(http.Header{"Retry-After": {"120"}})
			}
			start := time.Now()
			client.until("connecting")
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
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.respond(nil, http.RedirectHandler("/elsewhere", http.StatusFound).ServeHTTP)
		client := s.dial(n.URL(), "session_id=s")
		client.until("reconnecting")
		if got := len(s.times()); got != 1 {
			t.Errorf("the backend got %d requests", got)
		}
		s.respond(nil, func(w http.ResponseWriter, r *http.Request) {
			conn, _ := ws.Accept(w, r, nil)
			conn.Read(t.Context())
		})
		if e := client.until("backend_protocol"); !strings.HasSuffix(e.Detail, "X-Aqueduct-Upstream-Protocol: raw") {
			t.Errorf("the error does not name the remedy: %q", e.Detail)
		}
		client.expectClose(1000)
	})
}

func TestWebSocketCloseCodesPassThrough(t *testing.T) {
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		for _, code := range []ws.StatusCode{1000, 4000, 4999} {
			client, backend := s.open(n.URL(), fmt.Sprint("session_id=backend", code))
			<-wsFlood(backend, 100, 10)
			backend.conn.Close(code, "done")
			wsExpectEvents(client, 0, 100)
			if reason := client.expectClose(code); reason != "done" {
				t.Errorf("the reason is %q", reason)
			}
			client, backend = s.open(n.URL(), fmt.Sprint("session_id=client", code))
			client.command("last")
			client.conn.Close(code, "bye")
			backend.expect("command last")
			if reason := backend.expectClose(code); reason != "bye" {
				t.Errorf("the reason is %q", reason)
			}
		}
		client, backend := s.open(n.URL(), "session_id=s")
		for i, end := range []func(){
			func() { backend.conn.Close(ws.StatusGoingAway, "") },
			func() { backend.conn.Close(ws.StatusNoStatusRcvd, "") },
			func() { backend.conn.CloseNow() },
			func() { backend.send(`{"type":"status"}`); backend.expectClose(1002) },
		} {
			end()
			client.expect("reconnecting")
			if marker := []string{"", "", "loss backend_lost", "loss backend_protocol"}[i]; marker != "" {
				client.until(marker)
			}
			client.until("connected")
			backend = s.accept()
		}
		client.conn.Close(ws.StatusNoStatusRcvd, "")
		backend.expectClose(1001)
	})
}

func TestWebSocketRecordsWhatTheBackendSentBeforeItSawTheClose(t *testing.T) {
	runWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		sent := wsFlood(backend, 9000, 10)
		last := wsExpectEvents(client, 0, 10)
		client.conn.CloseNow()
		count := <-sent
		wsExpectEvents(s.dial(n.URL(), wsResume("s", last)), 10, count)
	})
}

func TestWebSocketPingsFindVanishedPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("opens a thousand sessions")
	}
	runWS(t, func(c *node.Config) { c.WebSocket.SlowStartRPS = 20 }, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		staying := wsStage{s.wsBackend, f.Transport("staying.test")}
		survivor, _ := staying.open(n.URL(), "session_id=staying")
		var last protocol.Envelope
		for i := range 999 {
			client, backend := s.open(n.URL(), "session_id="+strconv.Itoa(i))
			backend.event("e")
			last = client.expect("event e")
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
		staying.open(n.URL(), wsResume("998", last))
		f.Net.Cut(n.Machine, f.Net.Machine("backend.test"))
		survivor.expect("reconnecting")
	})
}

func TestWebSocketReconnectStormIsPaced(t *testing.T) {
	if testing.Short() {
		t.Skip("opens a thousand sessions")
	}
	runWS(t, nil, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		const clients, rps = 1000, 20
		for round := range 2 {
			for i := range clients {
				client, _ := s.try(n.URL(), "session_id="+strconv.Itoa(i))
				go func() {
					for err := error(nil); err == nil; {
						_, _, err = client.conn.Read(context.Background())
					}
				}()
			}
			f.Until(time.Minute, "all are connected", func() bool { return len(s.times()) == (round+1)*clients })
			n.Stop()
			n.Start()
		}
		times := s.times()[clients:]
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
	runWS(t, func(c *node.Config) { c.WebSocket.DrainGraceSeconds = 2 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		var others []*wsPeer
		for i := range 50 {
			other, _ := s.open(n.URL(), "session_id="+strconv.Itoa(i))
			others = append(others, other)
		}
		s.try(n.URL(), "session_id=deaf") // it never answers the close frame
		start := time.Now()
		n.Leave()
		if e := client.expect("server_draining"); e.RetryAfterMS != 2000 {
			t.Errorf("the status is %+v", e)
		}
		h := s.rejected(n.URL(), "", 503, "draining").header
		if h.Get("Retry-After") != "1" || h.Get("X-Aqueduct-Node-State") != "draining" || h.Get("X-Aquifer-Node-State") != "draining" {
			t.Errorf("the header is %v", h)
		}
		client.command("late")
		client.expect("server_draining late")
		backend.event("still")
		client.expect("event still")
		client.expectClose(1012)
		backend.expectClose(1001)
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("closed after %v", took)
		}
		for _, other := range others {
			other.expect("server_draining")
			other.expectClose(1012)
		}
		if took := n.Left(start); took > 6*time.Second {
			t.Errorf("the node stopped after %v", took)
		}
	})
}

func TestWebSocketGraceFitsTheShutdownTimeout(t *testing.T) {
	runWS(t, func(c *node.Config) {
		c.WebSocket.DrainGraceSeconds, c.ShutdownTimeoutSeconds = 60, 4
	}, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, _ := s.open(n.URL(), "session_id=s")
		if took := n.Stop(); took > 4*time.Second {
			t.Errorf("the node stopped after %v", took)
		}
		client.expect("server_draining")
		client.expectClose(1012)
	})
}
