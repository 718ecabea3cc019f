package models_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// withKeyedRoute gives the route an API key, and no setting that shows which API its backend has.
func withKeyedRoute(url string, edit ...func(*node.Route)) func(*node.Config) {
	return func(c *node.Config) {
		route := node.Route{Backends: []node.Backend{{URL: url, APIKey: fixture.PlantedKey, MaxConcurrent: 4}}, Listen: ":3000"}
		for _, e := range edit {
			e(&route)
		}
		c.Routes = map[string]node.Route{"api": route}
		c.Auth.APITokens = []string{"token-of-app"}
		c.Auth.AdminTokens = []string{"token-of-admin"}
	}
}

// answerAsAccount has Ada's file, an older one, and responses that cite the older one.
func answerAsAccount(r nodetest.Request) nodetest.Reply {
	switch {
	case strings.HasSuffix(r.Path, "/responses"):
		return nodetest.Text(`{"id":"resp_1","output":[{"content":[{"annotations":[{"file_id":"file-old"}]}]}]}`)
	case strings.HasSuffix(r.Path, "/models"):
		return nodetest.Status(http.StatusNotFound)
	case r.Method == http.MethodPost:
		return nodetest.Text(`{"id":"file-ada"}`)
	}
	return nodetest.Text(`{"data":[{"id":"file-ada"},{"id":"file-old"}]}`)
}

func TestRouteWithAnAPIKeyIsolatesUserTokensByDefault(t *testing.T) {
	const files, all, others = "/via/api/v1/files", `[{"id":"file-ada"},{"id":"file-old"}]`, "not an object of this user"
	const withFile = `{"model":"m","messages":[{"role":"user","content":[{"source":{"file_id":"file-ada"}}]}]}`
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(answerAsAccount)
		for _, step := range []struct {
			user, method, path, body string
			status                   int
			want                     string
		}{
			{"ada", "POST", files, "{}", 200, ""},
			{"ada", "GET", files, "", 200, `[{"id":"file-ada"}]`},
			{"bob", "GET", files, "", 200, `[]`},
			{"bob", "GET", ":3000/v1/files", "", 200, `[]`},
			{"bob", "DELETE", files + "/file-ada", "", 404, others},
			{"bob", "POST", "/via/api/v1/messages", withFile, 404, others},
			{"bob", "POST", ":3000/v1/messages", strings.ReplaceAll(withFile, `"m`, `"\u006d`), 404, others},
			{"bob", "GET", "/via/api/v1/evals", "", 403, "isolate_users"},
			{"bob", "GET", "/via/api/v1/%66iles", "", 403, "isolate_users"},
			{"bob", "GET", "/via/api/v1/./Files", "", 403, "isolate_users"},
			// Neither a request for an object without an owner nor a citation of it takes it from the others.
			{"bob", "GET", files + "/file-old", "", 200, ""},
			{"bob", "POST", "/via/api/v1/responses", `{"previous_response_id":"resp_old"}`, 200, ""},
			{"ada", "GET", files + "/file-old", "", 200, ""},
			{"app", "GET", files, "", 200, all},
			{"app", "GET", files + "/file-ada", "", 200, ""},
			{"app", "GET", "/via/api/v1/evals", "", 200, ""},
			{"bob", "GET", "/via/api/v1/customers", "", 200, all},
			{"bob", "GET", ":3000/repos/a/b/files", "", 200, all},
			{"bob", "POST", "/via/api/v1/messages", "To=ada", 200, ""},
			{"bob", "POST", ":3000/v1/messages", `{"to":"ada"}`, 200, ""},
		} {
			t.Log(step)
			s.As(step.user, step.method, step.path, step.body).Want(t, step.status, step.want)
		}
		s.As("admin", "GET", files+"/file-old", "", "X-Aqueduct-User-Id", "ada").Want(t, 200, "")
		s.As("ada", "GET", files, "").Want(t, 200, all)
		for _, r := range s.Target.Requests() {
			if text := fmt.Sprint(r.Header); strings.Contains(text, "Isolation") {
				t.Errorf("the backend got the headers %s", text)
			}
		}
	}, fixture.WithUserTokens, withKeyedRoute("http://target.test"))
}

func TestIsolateUsersReplacesTheDefault(t *testing.T) {
	for isolate, want := range map[bool]int{true: http.StatusNotFound, false: http.StatusOK} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(answerAsAccount)
			s.As("ada", "POST", "/via/api/v1/files", "{}").Want(t, http.StatusOK, "")
			for _, user := range []string{"bob", "app"} {
				for _, file := range []string{"file-ada", "file-old"} {
					s.As(user, "GET", "/via/api/v1/files/"+file, "").Want(t, want, "")
				}
			}
		}, fixture.WithUserTokens, withKeyedRoute("http://target.test", func(r *node.Route) { r.IsolateUsers = &isolate }))
	}
}

const adasResponse = `{"model":"m","input":"hi","previous_response_id":"resp_1"}`

func TestDefaultIsolationCoversEveryWayThroughARoute(t *testing.T) {
	for _, way := range waysIn {
		if way.allowed != "ada" {
			continue
		}
		t.Run(way.name, func(t *testing.T) {
			playTeam(t, func(t *testing.T, s *teamStage) {
				s.send("ada", teamPath, teamCall).Want(t, http.StatusOK, "resp_1")
				way.start(s, "bob", adasResponse)
				time.Sleep(5 * time.Second)
				if s.executed.Load() != 1 {
					t.Fatal("Bob has reached the backend")
				}
				way.start(s, "ada", adasResponse)
				s.Until(5*time.Second, "Ada's request", func() bool { return s.executed.Load() > 1 })
			}, withKeyedRoute("http://gpu.test", func(r *node.Route) { r.LocalBatches = way.name == "batch" }))
		})
	}
}

func TestDefaultIsolationHoldsAtEveryNodeAndAfterRestarts(t *testing.T) {
	playTeamCluster(t, func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		s.send("ada", teamPath, teamCall).Want(t, http.StatusOK, "resp_1")
		time.Sleep(5 * time.Second)
		restartEach(nodes)
		for _, s.Node = range nodes {
			s.send("bob", teamPath, adasResponse).Want(t, http.StatusNotFound, "not an object of this user")
			s.send("bob", teamPath, adasResponse, "Prefer", "respond-async").Want(t, http.StatusNotFound, "")
			s.send("ada", teamPath, adasResponse).Want(t, http.StatusOK, "")
		}
	}, withKeyedRoute("http://gpu.test"))
}

func TestDefaultIsolationLeavesTheListsOfOtherAPIsAlone(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for path, body := range map[string]string{
			"/v1/files":             `{"files":[{"id":"a1","name":"report.pdf"}],"total":1}`,
			"/api/v1/conversations": `{"results":[{"id":"c1"}]}`,
			"/v1/batches":           `[{"id":"b1"}]`,
			"/v2/batches":           `{"data":[{"id":7}]}`,
		} {
			s.Target.Reply(nodetest.Text(body))
			s.As("bob", "GET", "/via/api"+path, "").Want(t, 200, "").WantBody(t, body)
		}
		s.Target.Reply(nodetest.Text(`{"object":"list","data":[{"id":"file-old"}]}`))
		s.As("bob", "GET", "/via/api/v1/files", "").Want(t, 200, `"data":[]`)
	}, fixture.WithUserTokens, withKeyedRoute("http://target.test"))
}

func TestSecondRouteToAnAccountHidesTheObjectsOfTheFirst(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(answerAsAccount)
		s.As("ada", "POST", "/via/api/v1/files", "{}").Want(t, 200, "")
		s.As("bob", "GET", "/via/second/v1/files/file-ada", "").Want(t, 404, "not an object of this user")
		s.As("ada", "GET", "/via/second/v1/files/file-ada", "").Want(t, 200, "")
		s.As("bob", "GET", "/via/second/v1/files/file-old", "").Want(t, 200, "")
	}, fixture.WithUserTokens, withKeyedRoute("http://target.test"), func(c *node.Config) {
		c.Routes["second"] = node.Route{Backends: c.Routes["api"].Backends}
	})
}
