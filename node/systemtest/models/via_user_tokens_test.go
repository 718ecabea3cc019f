package models_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/api/users"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func userPost(s *fixture.Stage, user, path, body string) *fixture.ViaCall {
	return s.StartViaRequest(http.MethodPost, "/via/"+path, body, "X-Aqueduct-User-Id", user, "Content-Type", "application/json")
}

func tokensToday(s *fixture.Stage, user string) (tokens int64) {
	for _, u := range fixture.OKJSON[users.Report](s.T, s.BatchCaller("").Do("GET /users?user_id="+user, "")).Users {
		tokens += u.TokensToday
	}
	return tokens
}

func TestBurstWithoutMaxTokensStaysNearTheDailyLimit(t *testing.T) {
	limits := map[string]node.UserLimits{"ada": {TokensPerDay: new(int64(20_000))}, "bob": {TokensPerDay: new(int64(2_000_000))}}
	route := func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test", Users: limits}}
	}
	scene := func(t *testing.T, s *fixture.Stage, nodes ...*nodetest.Node) {
		burst := func(user string, tokens int) (calls []*fixture.ViaCall) {
			s.Target.Answer(echoUsing(tokens))
			for i := range 60 {
				s.Node = nodes[i%len(nodes)]
				calls = append(calls, userPost(s, user, "api/v1/chat/completions", `{"model": "m"}`))
			}
			return calls
		}
		for _, c := range burst("bob", 4000) {
			c.WantServedWithin(t, time.Second)
		}
		for _, c := range burst("ada", 10) { // reservations reject nothing
			c.Want(t, http.StatusOK, "")
		}
		for _, c := range burst("ada", 4000) {
			c.Wait()
		}
		time.Sleep(2 * time.Second) // until every node has the usage
		if got, want := tokensToday(s, "ada"), int64(60*10+5*4000); got != want {
			t.Errorf("ada has spent %d tokens, want %d", got, want)
		}
	}
	t.Run("one node", func(t *testing.T) {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) { scene(t, s, s.Node) }, route, fixture.Takes(10_000, 300))
	})
	t.Run("three nodes", func(t *testing.T) {
		fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
			time.Sleep(10 * time.Second) // until the nodes have counted each other
			scene(t, r.Stage, r.Nodes...)
		}, route, fixture.Takes(10_000, 300))
	})
}

func TestUserConcurrencyHoldsThroughARollingRestart(t *testing.T) {
	const callTime = 20 * time.Second
	for provider, route := range map[string]node.Route{"gossip": {URL: "http://target.test"}, "static": {URLs: "http://target.test", MaxConcurrent: 30}} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
				r.Target.Answer(fixture.EchoAfter(callTime))
				time.Sleep(10300 * time.Millisecond) // between two exchanges
				for i, restarted := range r.Nodes {
					r.Node = r.Nodes[(i+1)%3]
					var calls []*fixture.ViaCall
					for range 4 {
						calls = append(calls, userCall(r.Stage, "api", "ada", "m"))
					}
					time.Sleep(100 * time.Millisecond)
					restarted.Stop()
					restarted.Start()
					time.Sleep(2 * time.Second) // until it is ready
					r.Node = restarted
					calls = append(calls, userCall(r.Stage, "api", "ada", "m"), userCall(r.Stage, "api", "ada", "m"))
					for _, c := range calls {
						c.WantServedWithin(t, 3*callTime+5*time.Second)
					}
				}
				var starts []time.Time
				for _, q := range r.Target.Requests() {
					if q.Method == http.MethodPost {
						starts = append(starts, q.At)
					}
				}
				for i, third := range starts[2:] {
					if gap := third.Sub(starts[i]); gap < callTime {
						t.Errorf("calls %d to %d have started within %v", i, i+2, gap)
					}
				}
			}, limitedRoute(route, node.UserLimits{MaxConcurrent: new(2)}), fixture.Takes(1000, 30))
		})
	}
}

func TestModelCallWithoutUsageIsEstimated(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			return fixture.EchoAfter(0)(q).Body(`{"content":"` + strings.Repeat("the ", 98) + `"}`)
		})
		for i, c := range []struct {
			path, body string
			want       int64
		}{
			{"api/unknown", `{"question":"one two "}`, 102},
			{"api/v1/completions", "not JSON", 103},
			{"api/api/show", `{"model":"m"}`, 0},
			{"plain/completion", `{"prompt":"one two "}`, 102},
			{"plain/infill", `{"input_prefix":"one ","input_suffix":"two "}`, 102},
			{"plain/generate", `{"text":"one two ","sampling_params":{"max_new_tokens":50}}`, 52},
			{"plain/generate", `{"inputs":"one two "}`, 102},
			{"plain/orders", `{"model":"T"}`, 0},
			{"plain/tasks/1/completion", `{"done":true}`, 0},
			{"plain/v1/messages", `{"to":"bob","text":"one two "}`, 0},
		} {
			user := fmt.Sprint("user", i)
			userPost(s, user, c.path, c.body).Want(t, http.StatusOK, "")
			time.Sleep(time.Second)
			if got := tokensToday(s, user); got != c.want {
				t.Errorf("%s %s: got %d tokens, want %d", c.path, c.body, got, c.want)
			}
		}
	}, limitedRoute(node.Route{URL: "http://target.test"}, node.UserLimits{TokensPerDay: new(int64(1000))}))
}
