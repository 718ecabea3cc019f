package models_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const (
	teamPath, teamCall = "/via/api/v1/responses", `{"model":"m","input":"hi"}`
	aliasURL           = "http://alias.test/v1/responses"
	toAlias, toTarget  = `"url":"` + aliasURL + `"`, `"url":"http://target.test/"`
	a2aMessage         = `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"configuration":{%s},` +
		`"message":{"messageId":"1","role":"ROLE_USER","parts":[{"data":%s}]}}}`
)

// waysIn lists every way in which a client can have the node send a request. allowed is a token for which it reaches the backend.
var waysIn = []struct {
	name, allowed string
	start         func(s *teamStage, user, body string)
}{
	{"route", "ada", func(s *teamStage, user, body string) { s.send(user, teamPath, body) }},
	{"listen", "ada", func(s *teamStage, user, body string) { s.send(user, ":3000/v1/responses", body) }},
	{"async", "ada", func(s *teamStage, user, body string) { s.send(user, teamPath, body, "Prefer", "respond-async") }},
	{"batch", "ada", func(s *teamStage, user, body string) {
		file := s.BatchCaller("/via/api/v1", "X-Aqueduct-Token", "token-of-"+user).
			File(`{"custom_id":"1","method":"POST","url":"/v1/responses","body":` + body + "}\n")
		s.send(user, "/via/api/v1/batches", `{"input_file_id":"`+file+`","endpoint":"/v1/responses","completion_window":"24h"}`)
	}},
	{"route's WebSocket", "ada", func(s *teamStage, user, body string) {
		go func() {
			if conn, _ := s.dial(user, teamPath); conn != nil {
				conn.Write(s.T.Context(), ws.MessageText, []byte(body))
			}
		}()
	}},
	{"durable WebSocket", "app", func(s *teamStage, user, _ string) {
		s.dial(user, "/websocket?session_id=s", fixture.Offer("aqueduct.v1"), fixture.WSHeader("X-Aqueduct-Upstream-Url", "ws://alias.test/v1/responses"))
	}},
	{"job", "app", func(s *teamStage, user, body string) { s.send(user, "/jobs", s.job(toAlias, body)) }},
	{"several jobs", "app", func(s *teamStage, user, body string) {
		s.send(user, "/jobs/batch", `{"jobs":[`+s.job(toAlias, body)+`]}`)
	}},
	{"proxy", "app", func(s *teamStage, user, body string) { s.send(user, "/proxy", s.job(toAlias, body)) }},
	{"redirect", "app", func(s *teamStage, user, body string) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Status(307).With("Location", aliasURL) })
		s.send(user, "/jobs", s.job(toTarget, body))
	}},
	{"redrive", "app", func(s *teamStage, user, body string) {
		id := fixture.FirstJobID.FindString(s.send("app", "/jobs", s.job(toAlias+`,"delay_ms":500`, body)).Wait().Body)
		s.operate("/jobs/" + id + "/cancel")
		s.send(user, "/jobs/"+id+"/redrive", "")
	}},
	{"webhook", "app", func(s *teamStage, user, body string) {
		s.send(user, "/jobs", s.job(toTarget+`,"webhook_url":"`+aliasURL+`"`, body))
	}},
	{"MCP", "app", func(s *teamStage, user, body string) {
		s.send(user, "/mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"aquifer_enqueue_job","arguments":`+s.job(toAlias, body)+`}}`)
	}},
	{"A2A", "app", func(s *teamStage, user, body string) {
		s.send(user, "/", fmt.Sprintf(a2aMessage, "", s.job(toAlias, body)))
	}},
	{"A2A push", "app", func(s *teamStage, user, body string) {
		s.send(user, "/", fmt.Sprintf(a2aMessage, `"taskPushNotificationConfig":{`+toAlias+`}`, s.job(toTarget, body)))
	}},
}

func TestNoWayInEscapesAUsersLimits(t *testing.T) {
	const adasObject = `{"model":"m","input":"hi","previous_response_id":"resp_1"}`
	for _, tt := range []struct {
		name, firstCaller, body string
		revoke                  bool
	}{
		{"spent user", "bob", teamCall, false},
		{"revoked user", "ada", teamCall, true},
		{"another's object", "ada", adasObject, false},
	} {
		for _, way := range waysIn {
			t.Run(tt.name+"/"+way.name, func(t *testing.T) {
				playTeam(t, func(t *testing.T, s *teamStage) {
					s.send(tt.firstCaller, teamPath, teamCall).Want(t, http.StatusOK, "resp_1")
					s.operate("/targets/pool@api/pause")
					way.start(s, "bob", tt.body)
					time.Sleep(time.Second)
					if tt.revoke {
						s.setUsers(t, "ada")
						s.operate("/reload")
					}
					s.operate("/targets/pool@api/resume")
					time.Sleep(5 * time.Second)
					if s.executed.Load() != 1 {
						t.Fatal("Bob has reached the backend")
					}
					way.start(s, way.allowed, tt.body)
					s.Until(5*time.Second, "the request of "+way.allowed, func() bool { return s.executed.Load() > 1 })
				}, allowPrivate)
			})
		}
	}
}

func TestUserTokenLearnsWhyItsJobIsBlocked(t *testing.T) {
	playTeam(t, func(t *testing.T, s *teamStage) {
		const reason = "only through /via/api"
		for _, to := range []string{`"pool_id":"api"`, `"url":"http://GPU.test.:80/"`, toTarget + `,"webhook_url":"http://gpu.test/"`} {
			s.send("bob", "/jobs", s.job(to, "")).Want(t, http.StatusForbidden, reason)
		}
		s.send("app", "/proxy", s.job(toAlias, "")).Want(t, http.StatusOK, "resp_1") // leaves an idle connection
		s.send("bob", "/proxy", s.job(toAlias, "")).Want(t, http.StatusOK, reason)
		s.send("app", "/proxy", s.job(`"url":"http://gpu.test/v1/responses"`, "")).Want(t, http.StatusOK, "resp_2")
		id := fixture.FirstJobID.FindString(s.As("bob", "GET", "/jobs?target=gpu.test", "").Body)
		s.send("bob", "/jobs/"+id+"/redrive", "").Want(t, http.StatusForbidden, reason)
	}, allowPrivate)
}

func TestUsersJobCannotPassForAnAnonymousClient(t *testing.T) {
	playTeam(t, func(t *testing.T, s *teamStage) {
		s.send("bob", "/jobs", s.job(`"url":"http://127.0.0.1:3000/"`, "")).Want(t, http.StatusForbidden, "/via/api")
	}, func(c *node.Config) {
		c.Routes["api"] = node.Route{URL: "http://gpu.test", Listen: ":3000", Anonymous: true, Users: c.Routes["api"].Users}
	})
}

func restartEach(nodes []*nodetest.Node) {
	for _, n := range nodes {
		n.KeepsWork = true
		n.Stop()
		n.Start()
		time.Sleep(10 * time.Second)
	}
}

func TestUsersJobStaysConfinedWhenForwardedAndHandedOff(t *testing.T) {
	scene := func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		for _, s.Node = range nodes {
			for _, user := range []string{"bob", "app"} {
				s.send(user, "/jobs", s.job(toAlias+`,"delay_ms":60000`, "")).Want(t, http.StatusCreated, "")
			}
		}
		restartEach(nodes)
		time.Sleep(time.Minute)
		if got := s.executed.Load(); got != 3 {
			t.Errorf("the backend got %d jobs, want the 3 of the API token", got)
		}
	}
	playTeamCluster(t, scene, allowPrivate)
	playTeamCluster(t, scene, withOpenRoute)
}

func TestUsersJobStaysConfinedInAnotherRegion(t *testing.T) {
	checkBlockedInAnotherRegion(t, func(*node.Config) {})
	checkBlockedInAnotherRegion(t, func(c *node.Config) {
		allowPrivate(c)
		c.Routes = map[string]node.Route{"api": {URL: "http://10.0.0.7", IsolateUsers: new(true)}}
	})
}

func checkBlockedInAnotherRegion(t *testing.T, edit func(*node.Config)) {
	fixture.InRegions(t, fixture.ThreeRegions(), func(c *node.Config) {
		fixture.WithUserTokens(c)
		edit(c)
	}, func(t *testing.T, g *fixture.Regional) {
		g.Fleet.Net.MachineAt("alias.test", "10.0.0.7")
		backend := g.Fleet.Target("alias.test")
		g.Respond(nodetest.Status(503), "ord")
		job := g.Job("POST", fixture.KeyForAMS, map[string]any{"user_id": nil, "webhook_url": aliasURL, "webhook_max_retries": 0})
		g.Want(g.Send("POST", "ord", "/proxy", job, "X-Aqueduct-Token", "token-of-ada"), 200, "ams", "ams")
		time.Sleep(time.Minute)
		id := fixture.FirstJobID.FindString(g.Send("GET", "ams", "/jobs", "", "X-Aqueduct-Token", "token-of-ada").Body)
		g.Send("POST", "ams", "/jobs/"+id+"/webhook/redrive", "", "X-Aqueduct-Token", "token-of-ada")
		time.Sleep(time.Minute)
		got := g.Send("GET", "ams", "/jobs/"+id, "", "X-Aqueduct-Token", "token-of-ada").Body
		if len(backend.Requests()) > 0 || !strings.Contains(got, "blocked_target") {
			t.Errorf("the backend got %d webhooks of the job %s", len(backend.Requests()), got)
		}
	})
}

func TestRedriveOfAPeersCopyCountsForItsUser(t *testing.T) {
	playTeamCluster(t, func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		id := s.send("bob", teamPath, teamCall, "Idempotency-Key", "k").Want(t, http.StatusOK, "").ID()
		restartEach(nodes)
		for _, s.Node = range nodes {
			s.send("bob", "/jobs/"+id+"/redrive?again=true", "").Want(t, http.StatusCreated, "")
		}
		time.Sleep(10 * time.Second)
		if got := s.executed.Load(); got != 1 {
			t.Errorf("the backend got %d calls, want 1", got)
		}
	})
}

func TestRollingReloadCancelsOnlyTheRevokedUsersCalls(t *testing.T) {
	playTeamCluster(t, func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		for _, s.Node = range nodes {
			s.operate("/targets/pool@api/pause")
		}
		s.setUsers(t, "ada", "new")
		var bobs []string
		for _, s.Node = range nodes {
			bobs = append(bobs, s.send("bob", teamPath, teamCall, "Prefer", "respond-async").Want(t, http.StatusAccepted, "").ID())
			s.operate("/reload")
			s.send("new", teamPath, teamCall, "Prefer", "respond-async").Want(t, http.StatusAccepted, "")
			time.Sleep(time.Second)
		}
		for _, id := range bobs {
			s.As("admin", "GET", "/jobs/"+id, "").Want(t, http.StatusOK, "cancelled")
		}
		for _, s.Node = range nodes {
			s.operate("/targets/pool@api/resume")
		}
		s.Until(time.Minute, "the new user's calls", func() bool { return s.executed.Load() == 3 })
		s.send("app", teamPath, teamCall, "X-Aqueduct-User-Id", "bob").Want(t, http.StatusOK, "resp_4")
	})
}

func TestNewUsersBatchSurvivesNodesThatLackTheToken(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(time.Second))
		r.Nodes[0].Configure(func(c *node.Config) { c.Auth.UserTokens = []string{"new=token-of-new"} })
		restartEach(r.Nodes[:1])
		r.Node = r.Nodes[0]
		caller := r.BatchCaller("/via/api/v1", "X-Aqueduct-Token", "token-of-new")
		id := caller.Start(100)
		restartEach([]*nodetest.Node{r.Nodes[1], r.Nodes[0]})
		if b := caller.Await(id); b.Status != "completed" {
			t.Errorf("the batch is %s", b.Status)
		}
	}, fixture.WithUserTokens, fixture.LocalBatches, fixture.Takes(100, 2))
}

func TestSocketCountsItsTokensAndEndsWithAReason(t *testing.T) {
	playTeam(t, func(t *testing.T, s *teamStage) {
		adas, _ := s.dial("ada", teamPath)
		bobs, _ := s.dial("bob", teamPath)
		for _, conn := range []*ws.Conn{adas, adas, bobs} {
			conn.Write(t.Context(), ws.MessageText, []byte(teamCall))
			if _, _, err := conn.Read(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		s.As("ada", "GET", "/usage?model=m", "").Want(t, http.StatusOK, `"total_tokens":2000`)
		s.As("ada", "GET", "/routes", "").Want(t, http.StatusOK, `"output_tokens":1200`)
		s.setUsers(t, "bob")
		s.operate("/reload")
		for conn, reason := range map[*ws.Conn]string{adas: "revoked", bobs: "tokens_per_day"} {
			if _, _, err := conn.Read(t.Context()); ws.CloseStatus(err) != ws.StatusPolicyViolation || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want a close frame with %q", err, reason)
			}
		}
	}, func(c *node.Config) {
		c.Routes["api"] = node.Route{URL: "http://gpu.test", Users: c.Routes["api"].Users}
	})
}

func TestCodexAndOpencodeGetStatusesThatTheyActOn(t *testing.T) {
	playTeamCluster(t, func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		s.send("bob", teamPath, teamCall).Want(t, http.StatusOK, "")
		for _, s.Node = range nodes {
			s.send("bob", teamPath, teamCall, "Originator", "codex_exec").Want(t, http.StatusPaymentRequired, "tokens_per_day")
			s.send("bob", teamPath, teamCall, "User-Agent", "opencode/1.2.3").Want(t, http.StatusPaymentRequired, "tokens_per_day")
			s.send("bob", teamPath, teamCall, "User-Agent", "OpenAI/Python").Want(t, http.StatusTooManyRequests, "tokens_per_day")
		}
		for path, want := range map[string]int{teamPath: http.StatusUpgradeRequired, "/via/api/v1/realtime": http.StatusNotFound} {
			if _, got := s.dial("ada", path, fixture.WSHeader("Originator", "codex_exec")); got != want {
				t.Errorf("Codex's handshake for %s got %d, want %d", path, got, want)
			}
		}
	})
}
