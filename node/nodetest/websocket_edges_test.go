package nodetest_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestWebSocketIgnoresFieldsThatOnlyANodeSets(t *testing.T) {
	runWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		client.send(`{"type":"command","message_id":"c","payload":1,"state":{},"epoch":7}`)
		backend.expect("command c")
		backend.send(`{"type":"ack","message_id":"c","error":{"code":7}}`)
		backend.send(`{"type":"event","message_id":"e","payload":1,"stream_id":"chat-7"}`)
		client.expect("command_recorded c", "ack c", "event e")
	})
}

func TestWebSocketWaitingCommandsAreBoundedInBytes(t *testing.T) {
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.refuse(http.Header{"Retry-After": {"60"}})
		client := s.dial(n.URL(), "session_id=s")
		client.until("reconnecting")
		go func() { // the node does not read the second command yet
			for i := range 2 {
				_ = client.write(wsMessage("command", strconv.Itoa(i), `"`+strings.Repeat("x", 300<<10)+`"`))
			}
		}()
		client.expect("command_recorded 0")
		if <-time.After(10 * time.Second); len(client.inbox) > 0 {
			t.Fatal("a second large command was recorded while the first one waited")
		}
		s.respond(nil, nil)
		s.accept().expect("command 0", "command 1")
	})
}

func TestWebSocketReportsACommandThatAnotherSocketTook(t *testing.T) {
	runWS(t, func(c *node.Config) { c.WebSocket.MaxUpstreamConnections = 1 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		old, backend := s.open(n.URL(), "session_id=s")
		client := s.dial(n.URL(), "session_id=s")
		client.until("waiting 1")
		client.command("c1")
		client.expect("command_recorded c1")
		backend.event("e")
		backend.expect("command c1")
		client.expect("event e")
		old.conn.CloseNow()
		client.until("maybe_executed c1")
	})
}

func TestWebSocketRejectedCredentialsDoNotResetTheRamp(t *testing.T) {
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		s.open(n.URL(), "session_id=good")
		s.respond(nil, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
		s.dial(n.URL(), "session_id=bad").until("backend_refused")
		if got := wsHealth(s, n.URL()).CurrentRampRPS; got != 2 {
			t.Errorf("the ramp is at %v", got)
		}
	})
}
