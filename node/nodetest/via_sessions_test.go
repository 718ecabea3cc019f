package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	rpcPing     = `{"jsonrpc":"2.0","id":1,"method":"ping"}`
	rpcLongCall = `{"jsonrpc":"2.0","id":2,"method":"tools/call"}`
	rpcAnswer   = `{"jsonrpc":"2.0","id":3,"result":{}}`
)

// keepSessions makes a server issue sessions, and refuse those of others with the given status. Each success has the session as its body.
func keepSessions(server *nodetest.Server, refusal int) *nodetest.Server {
	var issued atomic.Int32
	server.Answer(func(r nodetest.Request) nodetest.Reply {
		id := r.Header.Get("Mcp-Session-Id")
		if id == "" {
			id = fmt.Sprint(server.Address, "-", issued.Add(1))
		}
		reply := nodetest.Text(id).With("Mcp-Session-Id", id)
		switch {
		case !strings.HasPrefix(id, server.Address):
			return nodetest.Status(refusal)
		case r.Method == http.MethodGet:
			return nodetest.Status(http.StatusMethodNotAllowed)
		case string(r.Body) == rpcLongCall:
			return reply.Late(10 * time.Second)
		}
		return reply
	})
	return server
}

func (s *stage) sendInSession(session, message string) *viaCall {
	return s.startViaRequest(http.MethodPost, "/via/api/mcp", message, "Content-Type", "application/json", "Mcp-Session-Id", session)
}

func (s *stage) openSessions(n int) (sessions []string) {
	for range n {
		sessions = append(sessions, s.sendInSession("", rpcPing).want(s.t, 200, "").body)
	}
	return sessions
}

func (s *stage) wantSessionsServed(sessions []string) {
	s.t.Helper()
	for _, id := range sessions {
		s.sendInSession(id, rpcPing).want(s.t, 200, id)
		s.startViaRequest(http.MethodGet, "/via/api/mcp", "", "Mcp-Session-Id", id).want(s.t, 405, "")
		s.sendInSession(id, rpcPing).want(s.t, 200, id)
	}
}

func TestSessionStaysWithItsServerThroughARestart(t *testing.T) {
	for _, refusal := range []int{400, 404} {
		play(t, func(t *testing.T, s *stage) {
			a, b := keepSessions(s.Target("a.test"), refusal), keepSessions(s.Target("b.test"), refusal)
			sessions := s.openSessions(6)
			s.wantSessionsServed(sessions)
			if len(a.Requests()) != 12 || len(b.Requests()) != 12 {
				t.Errorf("the servers got %d and %d requests, want 12 each", len(a.Requests()), len(b.Requests()))
			}
			s.node.Stop()
			s.node.Start()
			s.wantSessionsServed(sessions[1:])
			s.sendInSession("invented", rpcPing).want(t, refusal, "")
		}, backends(2))
	}
}

func TestSessionOfAStoppedServerIsNotFound(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		keepSessions(s.Target("a.test"), 404)
		b := keepSessions(s.Target("b.test"), 404)
		sessions := s.openSessions(2)
		b.Stop()
		for range 2 {
			for range 3 {
				if c := s.sendInSession(sessions[1], rpcPing).want(t, 404, ""); c.took > time.Second {
					t.Errorf("the error took %v", c.took)
				}
			}
			s.wantSessionsServed(sessions[:1])
			s.node.Stop()
			s.node.Start()
		}
	}, backends(2))
}

func TestSessionSurvivesAChangeOfOwner(t *testing.T) {
	runCluster(t, "static", 3, func(_ *testing.T, r *testCluster) {
		keepSessions(r.Target("a.test"), 400)
		keepSessions(r.Target("b.test"), 404)
		time.Sleep(10 * time.Second)
		owner := r.enterBesideOwner()
		sessions := r.openSessions(6)
		owner.Stop()
		r.wantSessionsServed(sessions)
	}, backends(6))
}

func TestSessionIsFoundInAnotherRegion(t *testing.T) {
	playSpill(t, threeRegions(), func(_ *testing.T, s *spillFleet) {
		for _, server := range s.gpus {
			keepSessions(server, 404)
		}
		sessions := s.at("ams").openSessions(2)
		s.wantSessionsServed(sessions)
		s.wantOnlyAnswerToPass(sessions[0])
	})
}

// wantOnlyAnswerToPass fills all slots and the queue with a session's calls, and then sends further messages.
func (s *stage) wantOnlyAnswerToPass(session string) {
	s.t.Helper()
	var calls []*viaCall
	for range 40 {
		calls = append(calls, s.sendInSession(session, rpcLongCall))
	}
	for range 20 {
		if c := s.sendInSession(session, rpcAnswer).want(s.t, 200, ""); c.took > 400*time.Millisecond {
			s.t.Errorf("the answer waited for %v", c.took)
		}
	}
	request := s.sendInSession(session, `{"jsonrpc":"2.0","id":4,"method":"tools/call"}`) // instant, but of the same kind
	time.Sleep(time.Second)
	request.hangUp()
	if request.wait().status == http.StatusOK {
		s.t.Error("a request has started without a slot")
	}
	for _, c := range calls {
		c.hangUp()
	}
}

func TestAnswerInAKnownSessionNeedsNoSlot(t *testing.T) {
	const url = "http://target.test"
	oneEach := &map[string]node.UserLimits{"*": {MaxConcurrent: new(1)}}
	for name, tt := range map[string]struct {
		route    node.Route
		slots    int
		adaptive bool
	}{
		"url":           {node.Route{URL: url}, 1, false},
		"url, auto":     {node.Route{URL: url}, 100, true},
		"url, by user":  {node.Route{URL: url, Users: oneEach}, 100, false},
		"pool":          {node.Route{URLs: url, MaxConcurrent: 1}, 100, false},
		"pool, auto":    {node.Route{URLs: url}, 100, false},
		"pool, by user": {node.Route{URLs: url, Users: oneEach}, 100, false},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(_ *testing.T, s *stage) {
				keepSessions(s.target, 404)
				s.wantOnlyAnswerToPass(s.openSessions(1)[0])
			}, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": tt.route}
				c.Targets.Hosts = map[string]node.Target{"target.test": {RPS: 1000, MaxConcurrent: tt.slots, Adaptive: tt.adaptive}}
			})
		})
	}
}

func TestSessionThatAServerIgnoresNeedsASlot(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(http.StatusAccepted).Late(time.Second))
		s.sendInSession("invented", rpcPing).want(t, 202, "")
		first := s.sendInSession("invented", rpcAnswer)
		s.sendInSession("invented", rpcAnswer).want(t, 202, "")
		first.want(t, 202, "")
		if got := s.target.MostOpen(); got != 1 {
			t.Errorf("the server had %d requests at once", got)
		}
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://target.test", MaxConcurrent: 1}}
	})
}
