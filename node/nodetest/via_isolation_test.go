package nodetest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func withIsolation(c *node.Config) {
	route := c.Routes["api"]
	route.IsolateUsers = new(true)
	c.Routes["api"] = route
}

func TestIsolationCoversStoredResultsAndRoutesOfOnePool(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply {
			return nodetest.Text(`{"id":"file-ada","data":[{"id":"file-ada"}]}`)
		})
		s.as("ada", "POST", "/via/api/v1/files", "{}", "Prefer", "respond-async").want(t, 202, "")
		s.node.WaitIdle()
		s.as("ada", "GET", "/via/alias/v1/files/file-ada", "").want(t, 200, "")
		s.as("bob", "GET", "/via/alias/v1/files/file-ada", "").want(t, 404, "not an object of this user")
		for _, prefer := range []string{"respond-async", "none"} {
			list := s.as("bob", "GET", "/via/api/v1/files", "", "Prefer", prefer)
			s.node.WaitIdle()
			s.as("bob", "GET", "/jobs/"+list.id()+"/response", "").want(t, 200, `{"data":[]}`)
		}
	}, keyedRoute(), withUserTokens, withIsolation)
}

func TestIsolationHoldsAcrossAHop(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.answer("iad", nodetest.Text(`{"id":"resp_1"}`))
		create := func(token, body string) *viaCall {
			return s.startViaRequest("POST", "/via/api/v1/responses", body, "Authorization", "Bearer "+token)
		}
		create(adasToken, `{}`).want(t, 200, "resp_1")
		create(adasToken, `{"previous_response_id":"resp_1"}`).want(t, 200, "")
		create(bobsToken, `{"previous_response_id":"resp_1"}`).want(t, 404, "not an object of this user")
		for _, r := range s.executed("iad") {
			if text := fmt.Sprint(r.Header); strings.Contains(text, "X-Aqu") {
				t.Errorf("the backend got the headers %s", text)
			}
		}
	}, withUserTokens, withIsolation, func(c *node.Config) { (*c.Routes["api"].Backends)[0].APIKey = plantedKey })
}

func TestVaryingTheAPIKeyBuysNoLargerShare(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(time.Second) })
		var calls []*viaCall
		for i := range 44 {
			user, key := "ada", fmt.Sprint(i)
			if i >= 34 {
				user, key = "bob", "same"
			}
			calls = append(calls, s.startViaRequest("POST", "/via/api/chat", user, "X-Aqueduct-Token", "token-of-"+user, "X-Api-Key", key))
			time.Sleep(time.Millisecond)
		}
		for _, c := range calls {
			c.want(t, 200, "")
		}
		var order []string
		for _, r := range s.target.Requests() {
			if r.Method == "POST" {
				order = append(order, string(r.Body))
			}
		}
		if slices.Contains(order[23:], "bob") {
			t.Errorf("Bob has not got every second call: %v", order)
		}
	}, withUserTokens, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {Backends: &[]node.Backend{{URL: "http://target.test", MaxConcurrent: 1}}}}
	})
}

func TestStoredJobsOfAUsersAPIKeysHaveOneShareAfterARestart(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(time.Second) })
		const body = `{"idempotent_key":"%d","method":"POST","url":"http://target.test/","body":%q,"headers":{"X-Api-Key":"%d"}}`
		for i := range 30 {
			user, key := "ada", i
			if i >= 24 {
				user, key = "bob", 0
			}
			s.as(user, "POST", "/jobs", fmt.Sprintf(body, i, user, key)).want(t, 201, "")
		}
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		s.node.WaitIdle()
		for _, r := range s.target.Requests()[20:] {
			if string(r.Body) == "bob" {
				t.Fatal("Bob has not got every second request")
			}
		}
	}, withUserTokens, takes(10, 1))
}
