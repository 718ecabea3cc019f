package models_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// queueingBackend starts a server that works on a number of requests at a time, and silently queues the others.
func queueingBackend(s *fixture.Stage, name string, capacity int, took time.Duration) *nodetest.Server {
	var mu sync.Mutex
	server, freeAt := s.Fleet.Target(name), make([]time.Time, capacity)
	server.Answer(func(nodetest.Request) nodetest.Reply {
		mu.Lock()
		defer mu.Unlock()
		slices.SortFunc(freeAt, time.Time.Compare)
		wait := max(time.Until(freeAt[0]), 0) + took
		freeAt[0] = time.Now().Add(wait)
		return nodetest.Text(name).Late(wait)
	})
	return server
}

func TestViaUsesTheThroughputOfUnequalBackends(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		fast, slow := queueingBackend(s, "a.test", 12, time.Second), queueingBackend(s, "b.test", 12, 4*time.Second)
		const calls, summedRPS = 900, 12 + 3
		start := time.Now()
		fixture.WantAllServed(t, s.StartCalls(calls))
		share := calls / time.Since(start).Seconds() / summedRPS
		t.Logf("%.2f of the summed throughput; at most %d and %d in flight", share, fast.MostOpen(), slow.MostOpen())
		if share < 0.85 || max(fast.MostOpen(), slow.MostOpen()) > 4*12 {
			t.Error("want at least 0.85, and the backlog in the node")
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaFailsOnlyTheCallsThatAKilledBackendHadStarted(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b := queueingBackend(s, "a.test", 4, time.Second), queueingBackend(s, "b.test", 4, time.Second)
		calls := s.StartCalls(60)
		time.Sleep(2500 * time.Millisecond)
		started := b.Open()
		b.Stop()
		failed := 0
		for i, c := range calls {
			if c.Wait().Status != http.StatusOK {
				c.Want(t, http.StatusBadGateway, `"maybe_executed":true`)
				failed++
			} else if most := time.Duration(i/4+2) * time.Second; c.Took > most {
				t.Errorf("call %d took %v, so it lost its queue position", i, c.Took)
			}
		}
		if sent := len(a.Requests()) + len(b.Requests()); failed != started || started != 4 || sent != len(calls) || a.MostOpen() != 4 {
			t.Errorf("%d calls failed, %d were started, %d were sent, and the survivor had %d at once", failed, started, sent, a.MostOpen())
		}
		if m := fixture.PoolAt(t, s.Node).Members[1]; !m.Failing || !m.Static || m.InFlight != 0 {
			t.Errorf("the dead backend is %+v", m)
		}

		b.Start()
		time.Sleep(3 * time.Second)
		before := len(b.Requests())
		fixture.WantAllServed(t, s.StartCalls(40))
		if got := len(b.Requests()) - before; got < 15 {
			t.Errorf("the restarted backend got %d of 40 calls", got)
		}

		b.Stop() // with idle connections
		fixture.WantAllServed(t, s.StartCalls(8))
		a.Stop()
		if c := s.StartVia().Want(t, http.StatusBadGateway, "connect_refused"); c.Took > 15*time.Second {
			t.Errorf("without a backend, the error took %v", c.Took)
		}
	}, fixture.RouteWithTwoURLs(4))
}

func TestViaMovesOnlyCallsThatABackendHasNotExecuted(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b := s.Fleet.Target("a.test"), s.Fleet.Target("b.test")
		var sent atomic.Int32
		for _, tt := range []struct {
			reply nodetest.Reply
			want  int
		}{
			{nodetest.Status(429), 200},
			{nodetest.Status(503).With("Retry-After", "5"), 200},
			{nodetest.Status(503).Body(`{"error":{"code":503,"message":"Loading model","type":"unavailable_error"}}`), 200},
			{nodetest.Status(503), 503},
			{nodetest.Status(500), 500},
			{nodetest.Reset(), 502},
		} {
			var first sync.Once
			answer := func(r nodetest.Request) nodetest.Reply {
				reply := nodetest.Status(200)
				if r.Method == http.MethodHead { // a probe
					return reply
				}
				sent.Add(1)
				first.Do(func() { reply = tt.reply })
				return reply
			}
			a.Answer(answer)
			b.Answer(answer)
			if c := s.StartVia().Want(t, tt.want, ""); c.Took > 50*time.Millisecond {
				t.Errorf("%+v: the call took %v", tt.reply, c.Took)
			}
			time.Sleep(10 * time.Second)
		}
		if moved := s.Node.Gauge("aquifer_pool_failovers_total"); sent.Load() != 9 || moved != 3 {
			t.Errorf("the backends got %d calls, of which %v had moved; want 9 and 3", sent.Load(), moved)
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaKeepsAConversationAtOneBackend(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		queueingBackend(r.Stage, "a.test", 9, time.Second)
		queueingBackend(r.Stage, "b.test", 9, time.Second)
		time.Sleep(10 * time.Second)
		system := `{"messages":[{"role":"system","content":"` + strings.Repeat("Be brief. ", 500) + `"}`
		post := func(body string, headers ...string) *fixture.ViaCall {
			return r.StartViaRequest(http.MethodPost, "/via/api/chat/completions", body, headers...)
		}
		used := map[string]int{}
		for i := range 6 {
			chats, byPrompt, bySession := [2]string{system, system}, [2]map[string]bool{{}, {}}, map[string]bool{}
			for turn := range 3 {
				r.Node = r.Nodes[turn%2]
				var calls [2]*fixture.ViaCall
				for _, k := range []int{turn % 2, 1 - turn%2} { // a change of order must not swap the backends
					chats[k] += `,{"role":"user","content":"` + strings.Repeat(fmt.Sprintf("question %d.%d.%d ", i, k, turn), 200) + `"}`
					calls[k] = post(chats[k] + "]}")
					time.Sleep(10 * time.Millisecond)
				}
				for k, c := range calls {
					used[c.Want(t, 200, "").Body]++
					byPrompt[k][c.Body] = true
				}
				bySession[post(fmt.Sprint(turn), "X-Aqueduct-Session-ID", fmt.Sprint(i)).Wait().Body] = true
			}
			if len(byPrompt[0]) != 1 || len(byPrompt[1]) != 1 || len(bySession) != 1 {
				t.Errorf("conversations %d went to %v, and with a session header to %v", i, byPrompt, bySession)
			}
		}
		if len(used) != 2 {
			t.Errorf("conversations with one system prompt went to %v", used)
		}
		first, second := post("", "X-Session-Id", "s"), post("", "X-Session-Id", "s")
		if first.Wait().Body == second.Wait().Body || second.Took > 1100*time.Millisecond {
			t.Errorf("a call waited %v for its full backend", second.Took)
		}
	}, fixture.RouteWithTwoURLs(1))
}

func TestViaToAPoolAppendsThePathAndRewritesLinks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		member := s.Fleet.Target("m.test")
		member.Reply(nodetest.Status(200).With("Content-Type", "application/json").With("Location", "http://m.test/base/files/1").
			With("Link", "</base/files?page=2>; rel=next").Body(`{"usage":{"prompt_tokens":7,"completion_tokens":5}}`))
		s.Heartbeat(client.Registration{MemberID: "other", Address: "http://dead.test/", CapacityRPS: 10})
		s.Heartbeat(client.Registration{MemberID: "m", Address: member.URL("/base/?key=k"), CapacityRPS: 10})
		c := s.StartViaRequest(http.MethodPost, "/via/api/chat/completions?a=%2F", `{"model":"m"}`).Want(t, 200, "usage")
		if h := c.Header; h.Get("Location") != s.Node.URL()+"/via/api/files/1" || h.Get("Link") != "</via/api/files?page=2>; rel=next" {
			t.Errorf("the client got %v", h)
		}
		if j := s.Get(c.ID()); j.PoolID != "gpu" || j.Attempts[0].MemberID != "m" {
			t.Errorf("job %+v", j)
		}
		routes, err := s.Node.Client().Routes(t.Context(), "")
		if err != nil || routes[0].PoolID != "gpu" || routes[0].Keys[0].OutputTokens != 5 {
			t.Errorf("GET /routes: %+v, %v", routes, err)
		}
		async := s.StartViaRequest(http.MethodPost, "/via/api", "", "Prefer", "respond-async").Want(t, 202, "")
		fixture.WantStory(t, s.Ended(async.ID()), "completed 200: 200; none")
		if r := member.Requests(); r[0].Path != "/base/chat/completions?key=k&a=%2F" || r[1].Path != "/base/?key=k" {
			t.Errorf("the member got %s and %s", r[0].Path, r[1].Path)
		}
	}, func(c *node.Config) { c.Routes = map[string]node.Route{"api": {Pool: "gpu"}} })
}

func TestViaBackendsFollowAReloadAndFreeTheirSlots(t *testing.T) {
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := queueingBackend(s, "a.test", 9, 5*time.Second)
		queueingBackend(s, "b.test", 9, time.Second)
		s.LoadYAML(path, `routes: {api: {urls: ["http://a.test"], max_concurrent: 1, resume_for: 2}}`)
		s.StartVia().HangUp()
		s.StartVia("X-Stainless-Retry-Count", "1").Want(t, 200, "a.test")
		for _, c := range s.StartCalls(3) {
			c.HangUp()
		}
		s.Node.WaitIdle()
		if m := fixture.PoolAt(t, s.Node).Members[0]; m.InFlight != 0 || m.MaxConcurrent != 1 || m.Failing || a.Requests()[0].AnsweredAt.IsZero() {
			t.Errorf("after a resumed call and cancelled ones: %+v", m)
		}
		if err := s.Node.Client().RemoveMember(t.Context(), "api", "http://a.test"); !fault.Is(err, fault.Conflict) {
			t.Errorf("removal of a listed backend: %v", err)
		}
		calls := s.StartCalls(2)
		s.LoadYAML(path, `routes: {api: {urls: ["http://b.test"]}}`)
		calls[0].Want(t, 200, "a.test")
		calls[1].Want(t, 200, "b.test")
		if p := fixture.PoolAt(t, s.Node); p.MemberCount != 1 || p.Members[0].Auto == "" {
			t.Errorf("after the reload: %+v", p)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestViaKeepsBackendsBusyThatRejectBeyondTheirCapacity(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, name := range []string{"a.test", "b.test"} {
			server := s.Fleet.Target(name)
			server.Answer(func(nodetest.Request) nodetest.Reply {
				if server.Open() > 3 {
					return nodetest.Status(429)
				}
				return nodetest.Status(200).Late(time.Second)
			})
		}
		start := time.Now()
		fixture.WantAllServed(t, s.StartCalls(120))
		if took := time.Since(start); took > 23*time.Second {
			t.Errorf("work of 20 s took %v", took)
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaAsyncCallToBackendsIsHandedOff(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		leaving := r.Nodes[1]
		id := r.StartViaRequest(http.MethodPost, "/via/api/chat?n=1", "", "Prefer", "respond-async", "X-Aqueduct-User-ID", r.TenantOf(leaving)).ID()
		leaving.KeepsWork = true // its gauges still count the job that it hands off
		leaving.Stop()
		a := r.Fleet.Target("a.test")
		if j := r.Ended(id); j.Status != job.Completed || a.Requests()[0].Path != "/v1/chat?n=1" {
			t.Errorf("job %+v", j)
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaWebSocketReachesTheBackendThatIsUp(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := fixture.NewEchoStage(t, f)
		n := f.Node("node", func(c *node.Config) {
			c.Routes = map[string]node.Route{"api": {URLs: "http://absent.test http://backend.test", MaxConcurrent: 1}}
		})
		s.OpenViaSocket(n)
		s.OpenViaSocket(n) // an open socket holds no slot
	})
}

func TestViaAvoidsABackendThatHangs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b := queueingBackend(s, "a.test", 9, time.Second), queueingBackend(s, "b.test", 9, time.Second)
		preferred := map[string]*nodetest.Server{"a.test": a, "b.test": b}
		name := s.StartVia("X-Session-Id", "s").Wait().Body
		preferred[name].Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text(name).Late(time.Hour) })
		time.Sleep(time.Second)
		c := s.StartVia("X-Session-Id", "s")
		time.Sleep(30 * time.Second)
		c.HangUp()
		time.Sleep(time.Second)
		if retry := s.StartVia("X-Session-Id", "s").Want(t, 200, ""); retry.Body == name {
			t.Fatal("the retry went to the backend that hangs")
		}
		preferred[name].Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text(name) })
		time.Sleep(10 * time.Second)
		s.StartVia("X-Session-Id", "s").Want(t, 200, name)
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaServesOtherKeysWhileBackendsThrottleOne(t *testing.T) {
	one := func(c *node.Config) { c.Routes = map[string]node.Route{"api": {URLs: "http://a.test/v1"}} }
	for _, routes := range []func(*node.Config){one, fixture.RouteWithTwoURLs(0)} {
		for _, rejection := range []nodetest.Reply{nodetest.Status(429), nodetest.Status(429).With("Retry-After", "60")} {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				for _, name := range []string{"a.test", "b.test"} {
					s.Fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
						if r.Header.Get("Authorization") != "" {
							return rejection
						}
						return nodetest.Status(200).Late(time.Second)
					})
				}
				start, calls := time.Now(), s.StartCalls(160)
				time.Sleep(1500 * time.Millisecond)
				for range 10 {
					defer s.StartVia("Authorization", "Bearer over-quota").HangUp()
				}
				if fixture.WantAllServed(t, calls); time.Since(start) > 15*time.Second {
					t.Errorf("160 calls of a second took %v", time.Since(start))
				}
			}, routes)
		}
	}
}
