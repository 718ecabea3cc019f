package models_test

import (
	"encoding/json/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const shownAPIKey = "sk-must-not-show"

// shownBackends adds the route "api", and tokens for an administrator and for users.
func shownBackends(list ...node.Backend) func(*node.Config) {
	return func(c *node.Config) {
		fixture.WithUserTokens(c)
		c.Auth.AdminTokens = []string{"token-of-admin"}
		c.Routes = map[string]node.Route{"api": {Backends: list}}
	}
}

// backendsSeenBy returns the backends of the route "api" in GET /routes.
func backendsSeenBy(s *fixture.Stage, t *testing.T, user string) []client.RouteBackend {
	t.Helper()
	body := s.As(user, http.MethodGet, "/routes", "").Want(t, 200, "").Body
	var list struct {
		Routes []client.Route `json:"routes"`
	}
	err := json.Unmarshal([]byte(body), &list, json.RejectUnknownMembers(true))
	if err != nil || strings.Contains(body, shownAPIKey) || strings.Contains(body, "null") {
		t.Fatalf("GET /routes: %s, %v", body, err)
	}
	return list.Routes[0].Backends
}

func callModelAs(s *fixture.Stage, user, model string, headers ...string) *fixture.ViaCall {
	return s.As(user, http.MethodPost, "/via/api/v1/chat/completions", `{"model":"`+model+`"}`, headers...)
}

func reportQuota(nodetest.Request) nodetest.Reply {
	return nodetest.Text("done").With("X-Ratelimit-Limit-Requests", "50").With("X-Ratelimit-Remaining-Requests", "40").
		With("X-Ratelimit-Reset-Requests", "12s")
}

func TestRoutesShowEachBackendsModelsQuotaAndShare(t *testing.T) {
	small := node.Backend{Name: "gpu", URL: "http://a.test", Models: map[string]string{"small": "small"}, MaxConcurrent: 4}
	large := node.Backend{
		Name: "paid", URL: "http://b.test", Models: map[string]string{"large": "large-eu", "huge": "huge"}, APIKey: shownAPIKey, SpillAfter: 5 * time.Second,
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test")
		s.Fleet.Target("b.test").Answer(reportQuota)
		for _, model := range []string{"small", "small", "small", "large"} {
			callModelAs(s, "ada", model).Want(t, 200, "")
		}
		got := backendsSeenBy(s, t, "admin")
		gpu, paid := got[0], got[1]
		if gpu.URL != small.URL || gpu.Health != "healthy" || len(gpu.Quotas) != 0 || *gpu.Load != (client.BackendLoad{MaxConcurrent: 4, TotalConcurrent: 4, Calls: 3, Share: 0.75}) {
			t.Errorf("got %+v with %+v", gpu, gpu.Load)
		}
		if !slices.Equal(paid.Models, []string{"huge", "large"}) || paid.SpillAfterMS != 5000 || *paid.Load != (client.BackendLoad{Calls: 1, Share: 0.25}) {
			t.Errorf("got %+v with %+v", paid, paid.Load)
		}
		if q := paid.Quotas; len(q) != 1 || q[0].Key != "" || q[0].Model != "large" || q[0].Name != "requests" || q[0].Limit != 50 {
			t.Errorf("got the quotas %+v", q)
		}
	}, shownBackends(small, large))
}

func TestRoutesShowAUserNothingOfOtherUsersAtABackend(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test").Answer(func(q nodetest.Request) nodetest.Reply {
			switch {
			case q.Method == http.MethodPost:
				return reportQuota(q)
			case q.Header.Get("Authorization") == "":
				return nodetest.Status(401)
			}
			return nodetest.Text(`{"object":"list","data":[{"id":"adas-model","object":"model"},{"id":"small","object":"model"}]}`)
		})
		time.Sleep(time.Minute) // the node has started before its backend
		callModelAs(s, "ada", "adas-model", "Authorization", "Bearer "+shownAPIKey).Want(t, 200, "")
		callModelAs(s, "bob", "small", "Authorization", "Bearer of-bob").Want(t, 200, "")
		if all := backendsSeenBy(s, t, "admin")[0]; len(all.Quotas) != 2 || !slices.Contains(all.Models, "adas-model") {
			t.Errorf("the administrator sees %+v", all)
		}
		b := backendsSeenBy(s, t, "bob")[0]
		if b.Name != "gpu" || b.URL != "" || b.Load != nil || slices.Contains(b.Models, "adas-model") {
			t.Errorf("Bob sees %+v", b)
		}
		if len(b.Quotas) != 1 || b.Quotas[0].Model != "small" || b.Quotas[0].Key == "" {
			t.Errorf("Bob sees the quotas %+v", b.Quotas)
		}
	}, shownBackends(node.Backend{Name: "gpu", URL: "http://a.test"}))
}

func TestRoutesShowWhyABackendIsUnhealthy(t *testing.T) {
	for want, reply := range map[string]nodetest.Reply{
		"bad_key":   nodetest.Status(401).Body(`{"error":{"message":"Incorrect API key provided","code":"invalid_api_key"}}`),
		"no_credit": nodetest.Status(429).Body(`{"error":{"code":"insufficient_quota"}}`),
		"down":      nodetest.Status(503),
		"hung":      nodetest.Text("late").Late(time.Hour),
	} {
		t.Run(want, func(t *testing.T) {
			models := map[string]string{"small": "small"}
			first := node.Backend{URL: "http://a.test", APIKey: shownAPIKey, Models: models}
			spare := node.Backend{URL: "http://b.test", SpillAfter: time.Minute, Models: models}
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Fleet.Target("a.test").Answer(func(nodetest.Request) nodetest.Reply { return reply })
				s.Fleet.Target("b.test")
				c := s.StartViaRequest(http.MethodPost, "/via/api/v1/chat/completions", `{"model":"small"}`, "X-Aqueduct-Token", "token-of-ada")
				time.Sleep(5 * time.Second)
				c.HangUp()
				time.Sleep(16 * time.Second) // a probe confirms a hang
				got := backendsSeenBy(s, t, "admin")
				wantSpare := "unknown"
				if got[1].Load.Calls > 0 {
					wantSpare = "healthy"
				}
				if got[0].Health != want || got[0].Load.Calls != 0 || got[1].Health != wantSpare {
					t.Errorf("got %+v", got)
				}
			}, shownBackends(first, spare))
		})
	}
}

func TestResponseNamesItsBackendAtEveryNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		whole := nodetest.Text("done").With("X-Aqueduct-Backend", "of-the-backend")
		stream := nodetest.Raw(streamHead + "0\r\n\r\n").Trickle(time.Second)
		for _, r.Node = range r.Nodes {
			for _, reply := range []nodetest.Reply{whole, stream, nodetest.Status(400)} {
				r.Target.Reply(reply)
				h := r.StartVia().Wait().Header
				if got := slices.Concat(h["X-Aqueduct-Backend"], h["X-Aquifer-Backend"]); !slices.Equal(got, []string{"http://target.test", "http://target.test"}) {
					t.Errorf("%s responded with %v", r.Node.Name, h)
				}
			}
		}
	}, func(c *node.Config) { c.Routes = map[string]node.Route{"api": {URLs: "http://target.test"}} })
}

func TestHealthListsARoutesBackendsWithoutTheirURLs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		_, _, body := s.Send(http.MethodGet, "/health", nil, nil)
		if !strings.Contains(body, `"id":"backend-2"`) || strings.Contains(body, "a.test") || strings.Contains(body, "b.test") {
			t.Errorf("got %s", body)
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestRoutesPredictTheDrainFromTheQuotasOfAllBackends(t *testing.T) {
	models := map[string]string{"small": "small"}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test").Answer(fixedWindow(10, 10*time.Second, true))
		s.Fleet.Target("b.test").Answer(fixedWindow(20, 10*time.Second, true))
		var calls []*fixture.ViaCall
		for range 330 {
			calls = append(calls, s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", `{"model":"small"}`, "X-Aqueduct-Token", "token-of-ada"))
		}
		time.Sleep(25 * time.Second)
		var list struct {
			Routes []client.Route `json:"routes"`
		}
		err := json.Unmarshal([]byte(s.As("admin", http.MethodGet, "/routes", "").Body), &list)
		asked := time.Now()
		fixture.WantAllServed(t, calls)
		k, took := list.Routes[0].Keys[0], time.Since(asked)
		if miss := (time.Duration(k.DrainMS)*time.Millisecond - took).Abs(); err != nil || k.Bottleneck.Limit != "quota" || miss > took/5 {
			t.Errorf("the calls took %v, and the forecast was %+v, %v", took, k, err)
		}
	}, shownBackends(node.Backend{URL: "http://a.test", Models: models}, node.Backend{URL: "http://b.test", Models: models}))
}
