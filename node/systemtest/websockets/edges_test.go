package websockets_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestWebSocketIgnoresFieldsThatOnlyANodeSets(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		client.Send(`{"type":"command","message_id":"c","payload":1,"state":{},"epoch":7}`)
		backend.Expect("command c")
		backend.Send(`{"type":"ack","message_id":"c","error":{"code":7}}`)
		backend.Send(`{"type":"event","message_id":"e","payload":1,"stream_id":"chat-7"}`)
		client.Expect("command_recorded c", "ack c", "event e")
	})
}

func TestWebSocketWaitingCommandsAreBoundedInBytes(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Refuse(http.Header{"Retry-After": {"60"}})
		client := s.Dial(n.URL(), "session_id=s")
		client.Until("reconnecting")
		go func() { // the node does not read the second command yet
			for i := range 2 {
				_ = client.Write(fixture.WSMessage("command", strconv.Itoa(i), `"`+strings.Repeat("x", 300<<10)+`"`))
			}
		}()
		client.Expect("command_recorded 0")
		if <-time.After(10 * time.Second); len(client.Inbox) > 0 {
			t.Fatal("a second large command was recorded while the first one waited")
		}
		s.Respond(nil, nil)
		s.Accept().Expect("command 0", "command 1")
	})
}

func TestWebSocketReportsACommandThatAnotherSocketTook(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.MaxUpstreamConnections = 1 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		blocker, _ := s.Open(n.URL(), "session_id=other")
		old := s.Dial(n.URL(), "session_id=s")
		old.Until("waiting 1")
		client := s.Dial(n.URL(), "session_id=s")
		client.Until("waiting 2")
		client.Command("c1")
		client.Expect("command_recorded c1")
		blocker.Conn.CloseNow()
		s.Accept().Expect("command c1")
		old.Conn.CloseNow()
		client.Until("maybe_executed c1")
	})
}

func TestWebSocketRejectedCredentialsDoNotResetTheRamp(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		s.Open(n.URL(), "session_id=good")
		s.Respond(nil, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
		s.Dial(n.URL(), "session_id=bad").Until("backend_refused")
		if got := wsHealth(s, n.URL()).CurrentRampRPS; got != 2 {
			t.Errorf("the ramp is at %v", got)
		}
	})
}
