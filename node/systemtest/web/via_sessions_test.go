package web_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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

func sendInSession(s *fixture.Stage, session, message string) *fixture.ViaCall {
	return s.StartViaRequest(http.MethodPost, "/via/api/mcp", message, "Content-Type", "application/json", "Mcp-Session-Id", session)
}

func openSessions(s *fixture.Stage, n int) (sessions []string) {
	for range n {
		sessions = append(sessions, sendInSession(s, "", rpcPing).Want(s.T, 200, "").Body)
	}
	return sessions
}

func wantSessionsServed(s *fixture.Stage, sessions []string) {
	s.T.Helper()
	for _, id := range sessions {
		sendInSession(s, id, rpcPing).Want(s.T, 200, id)
		s.StartViaRequest(http.MethodGet, "/via/api/mcp", "", "Mcp-Session-Id", id).Want(s.T, 405, "")
		sendInSession(s, id, rpcPing).Want(s.T, 200, id)
	}
}

func TestSessionStaysWithItsServerThroughARestart(t *testing.T) {
	for _, refusal := range []int{400, 404} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			a, b := keepSessions(s.Fleet.Target("a.test"), refusal), keepSessions(s.Fleet.Target("b.test"), refusal)
			sessions := openSessions(s, 6)
			wantSessionsServed(s, sessions)
			if len(a.Requests()) != 12 || len(b.Requests()) != 12 {
				t.Errorf("the servers got %d and %d requests, want 12 each", len(a.Requests()), len(b.Requests()))
			}
			s.Node.Stop()
			s.Node.Start()
			wantSessionsServed(s, sessions[1:])
			sendInSession(s, "invented", rpcPing).Want(t, refusal, "")
		}, fixture.RouteWithTwoURLs(2))
	}
}

func TestSessionOfAStoppedServerIsNotFound(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		keepSessions(s.Fleet.Target("a.test"), 404)
		b := keepSessions(s.Fleet.Target("b.test"), 404)
		sessions := openSessions(s, 2)
		b.Stop()
		for range 2 {
			for range 3 {
				if c := sendInSession(s, sessions[1], rpcPing).Want(t, 404, ""); c.Took > time.Second {
					t.Errorf("the error took %v", c.Took)
				}
			}
			wantSessionsServed(s, sessions[:1])
			s.Node.Stop()
			s.Node.Start()
		}
	}, fixture.RouteWithTwoURLs(2))
}

func TestSessionSurvivesAChangeOfOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) {
		keepSessions(r.Fleet.Target("a.test"), 400)
		keepSessions(r.Fleet.Target("b.test"), 404)
		time.Sleep(10 * time.Second)
		owner := r.EnterBesideOwner()
		sessions := openSessions(r.Stage, 6)
		owner.Stop()
		wantSessionsServed(r.Stage, sessions)
	}, fixture.RouteWithTwoURLs(6))
}

func TestSessionIsFoundInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(_ *testing.T, s *fixture.SpillFleet) {
		for _, server := range s.GPUs {
			keepSessions(server, 404)
		}
		sessions := openSessions(s.At("ams"), 2)
		wantSessionsServed(s.Stage, sessions)
		wantOnlyAnswerToPass(s.Stage, sessions[0])
	})
}

// wantOnlyAnswerToPass fills all slots and the queue with a session's calls, and then sends further messages.
func wantOnlyAnswerToPass(s *fixture.Stage, session string) {
	s.T.Helper()
	var calls []*fixture.ViaCall
	for range 40 {
		calls = append(calls, sendInSession(s, session, rpcLongCall))
	}
	for range 20 {
		if c := sendInSession(s, session, rpcAnswer).Want(s.T, 200, ""); c.Took > 400*time.Millisecond {
			s.T.Errorf("the answer waited for %v", c.Took)
		}
	}
	request := sendInSession(s, session, `{"jsonrpc":"2.0","id":4,"method":"tools/call"}`) // instant, but of the same kind
	time.Sleep(time.Second)
	request.HangUp()
	if request.Wait().Status == http.StatusOK {
		s.T.Error("a request has started without a slot")
	}
	for _, c := range calls {
		c.HangUp()
	}
}

func TestAnswerInAKnownSessionNeedsNoSlot(t *testing.T) {
	const url = "http://target.test"
	oneEach := map[string]node.UserLimits{"*": {MaxConcurrent: new(1)}}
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
			fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
				keepSessions(s.Target, 404)
				wantOnlyAnswerToPass(s, openSessions(s, 1)[0])
			}, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": tt.route}
				c.Targets.Hosts = map[string]node.Target{"target.test": {RPS: 1000, MaxConcurrent: tt.slots, Adaptive: tt.adaptive}}
			})
		})
	}
}

func TestSessionThatAServerIgnoresNeedsASlot(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(http.StatusAccepted).Late(time.Second))
		sendInSession(s, "invented", rpcPing).Want(t, 202, "")
		first := sendInSession(s, "invented", rpcAnswer)
		sendInSession(s, "invented", rpcAnswer).Want(t, 202, "")
		first.Want(t, 202, "")
		if got := s.Target.MostOpen(); got != 1 {
			t.Errorf("the server had %d requests at once", got)
		}
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://target.test", MaxConcurrent: 1}}
	})
}

// askForInput makes a server respond to a first round with a request state that only it accepts.
func askForInput(server *nodetest.Server, refusal int) {
	var issued atomic.Int32
	server.Answer(func(r nodetest.Request) nodetest.Reply {
		switch body := string(r.Body); {
		case !strings.Contains(body, "requestState"):
			return nodetest.Text(fmt.Sprintf(`{"result": {"requestState": "%s\/%d"}}`, server.Address, issued.Add(1)))
		case strings.Contains(body, server.Address):
			return nodetest.Text("complete")
		}
		return nodetest.Status(refusal).Body(`{"error": {"code": -32602}}`)
	})
}

func sendRound(s *fixture.Stage, params string) *fixture.ViaCall {
	message := `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":` + params + `}`
	return s.PostPlain("/mcp", message, "Mcp-Protocol-Version", "2026-07-28")
}

// firstRounds returns the parameters of the second rounds, in another order and with other escapes.
func firstRounds(s *fixture.Stage, n int) (params []string) {
	for range n {
		body := sendRound(s, "{}").Want(s.T, 200, "").Body
		result := strings.TrimSuffix(strings.TrimPrefix(body, `{"result": `), "}")
		params = append(params, strings.ReplaceAll(result, `\/`, "/"))
	}
	slices.Sort(params)
	return params
}

func TestSecondRoundReachesItsServerFromAnyMember(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		for _, r.Node = range r.Nodes {
			r.LoadYAML(path, `routes: {api: {urls: ["http://a.test", "http://b.test"], health_path: /up}}`)
		}
		askForInput(r.Fleet.Target("a.test"), 200)
		askForInput(r.Fleet.Target("b.test"), 200)
		firstRounds(r.Stage, 2)
		time.Sleep(10 * time.Second)
		for i, params := range firstRounds(r.Stage, 12) {
			r.Node = r.Nodes[i%3]
			sendRound(r.Stage, params).Want(t, 200, "complete")
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestSecondRoundFindsItsServerAfterARestart(t *testing.T) {
	for _, refusal := range []int{200, 400} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			askForInput(s.Fleet.Target("a.test"), refusal)
			askForInput(s.Fleet.Target("b.test"), refusal)
			rounds := firstRounds(s, 6)
			s.Node.Stop()
			s.Node.Start()
			for _, params := range rounds {
				sendRound(s, params).Want(t, 200, "complete")
			}
			sendRound(s, `{"requestState": "invented"}`).Want(t, refusal, "-32602")
		}, fixture.RouteWithTwoURLs(2))
	}
}

// runTasks makes a server start a task for each call, and reject the tasks of others in an event. It counts those.
func runTasks(server *nodetest.Server, rejected *atomic.Int32) {
	var issued atomic.Int32
	server.Answer(func(r nodetest.Request) nodetest.Reply {
		switch body := string(r.Body); {
		case !strings.Contains(body, "taskId"):
			return nodetest.Text(fmt.Sprintf(`{"result": {"taskId": "%s-%d"}}`, server.Address, issued.Add(1)))
		case strings.Contains(body, server.Address):
			return nodetest.Text("working")
		}
		rejected.Add(1)
		const events = "id: 1\ndata:\n\nevent: message\r\ndata: {\"error\": {\"code\": -32602}}\r\n\r\n"
		return nodetest.Status(200).Body(events).With("Content-Type", "text/event-stream")
	})
}

func pollTask(s *fixture.Stage, params string) *fixture.ViaCall {
	message := `{"jsonrpc":"2.0","id":1,"method":"tasks/get","params":` + params + `}`
	return s.PostPlain("/mcp", message, "Mcp-Protocol-Version", "2025-11-25")
}

func TestTaskStaysWithItsServerThroughARestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var rejected atomic.Int32
		runTasks(s.Fleet.Target("a.test"), &rejected)
		runTasks(s.Fleet.Target("b.test"), &rejected)
		tasks := firstRounds(s, 6)
		for _, mayReject := range []int{0, len(tasks)} {
			for _, params := range slices.Repeat(tasks, 3) {
				pollTask(s, params).Want(t, 200, "working")
			}
			if got := int(rejected.Load()); got > mayReject {
				t.Errorf("%d polls reached another server, want at most %d", got, mayReject)
			}
			s.Node.Stop()
			s.Node.Start()
		}
		pollTask(s, `{"taskId": "invented"}`).Want(t, 200, "-32602")
	}, fixture.RouteWithTwoURLs(2))
}

func TestTaskIsFoundInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		for _, server := range s.GPUs {
			runTasks(server, new(atomic.Int32))
		}
		for _, params := range firstRounds(s.At("ams"), 2) {
			pollTask(s.Stage, params).Want(t, 200, "working")
		}
	})
}

func TestInvalidParametersInASessionReachOneServer(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var rejected atomic.Int32
		runTasks(s.Fleet.Target("a.test"), &rejected)
		runTasks(s.Fleet.Target("b.test"), &rejected)
		const message = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"taskId":1}}`
		s.PostPlain("/mcp", message, "Mcp-Protocol-Version", "2025-11-25", "Mcp-Session-Id", "s").Want(t, 200, "-32602")
		if got := rejected.Load(); got != 1 {
			t.Errorf("%d servers got the call", got)
		}
	}, fixture.RouteWithTwoURLs(2))
}
