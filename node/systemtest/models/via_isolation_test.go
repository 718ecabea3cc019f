package models_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func withIsolation(c *node.Config) {
	route := c.Routes["api"]
	route.IsolateUsers = new(true)
	c.Routes["api"] = route
}

func withDefaultIsolation(c *node.Config) {
	route := c.Routes["api"]
	route.IsolateUsers = nil
	c.Routes["api"] = route
}

func TestIsolationCoversStoredResultsAndRoutesOfOnePool(t *testing.T) {
	checkStoredResultsAreIsolated(t, withIsolation)
	checkStoredResultsAreIsolated(t, withDefaultIsolation)
}

func checkStoredResultsAreIsolated(t *testing.T, isolation func(*node.Config)) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply {
			return nodetest.Text(`{"id":"file-ada","data":[{"id":"file-ada"}]}`)
		})
		s.As("ada", "POST", "/via/api/v1/files", "{}", "Prefer", "respond-async").Want(t, 202, "")
		s.Node.WaitIdle()
		s.As("ada", "GET", "/via/alias/v1/files/file-ada", "").Want(t, 200, "")
		s.As("bob", "GET", "/via/alias/v1/files/file-ada", "").Want(t, 404, "not an object of this user")
		for _, prefer := range []string{"respond-async", "none"} {
			list := s.As("bob", "GET", "/via/api/v1/files", "", "Prefer", prefer)
			s.Node.WaitIdle()
			s.As("bob", "GET", "/jobs/"+list.ID()+"/response", "").Want(t, 200, `{"data":[]}`)
		}
	}, fixture.KeyedRoute(), fixture.WithUserTokens, isolation)
}

func TestIsolationHoldsAcrossAHop(t *testing.T) {
	checkIsolationAcrossAHop(t, withIsolation)
	checkIsolationAcrossAHop(t, withDefaultIsolation)
}

func checkIsolationAcrossAHop(t *testing.T, isolation func(*node.Config)) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.Answer("iad", nodetest.Text(`{"id":"resp_1"}`))
		create := func(token, body string) *fixture.ViaCall {
			return s.StartViaRequest("POST", "/via/api/v1/responses", body, "Authorization", "Bearer "+token)
		}
		create(fixture.AdasToken, `{}`).Want(t, 200, "resp_1")
		create(fixture.AdasToken, `{"previous_response_id":"resp_1"}`).Want(t, 200, "")
		create(fixture.BobsToken, `{"previous_response_id":"resp_1"}`).Want(t, 404, "not an object of this user")
		for _, r := range s.Executed("iad") {
			if text := fmt.Sprint(r.Header); strings.Contains(text, "X-Aqu") {
				t.Errorf("the backend got the headers %s", text)
			}
		}
	}, fixture.WithUserTokens, isolation, func(c *node.Config) { c.Routes["api"].Backends[0].APIKey = fixture.PlantedKey })
}

func TestVaryingTheAPIKeyBuysNoLargerShare(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(time.Second) })
		var calls []*fixture.ViaCall
		for i := range 44 {
			user, key := "ada", fmt.Sprint(i)
			if i >= 34 {
				user, key = "bob", "same"
			}
			calls = append(calls, s.StartViaRequest("POST", "/via/api/chat", user, "X-Aqueduct-Token", "token-of-"+user, "X-Api-Key", key))
			time.Sleep(time.Millisecond)
		}
		for _, c := range calls {
			c.Want(t, 200, "")
		}
		var order []string
		for _, r := range s.Target.Requests() {
			if r.Method == "POST" {
				order = append(order, string(r.Body))
			}
		}
		if slices.Contains(order[23:], "bob") {
			t.Errorf("Bob has not got every second call: %v", order)
		}
	}, fixture.WithUserTokens, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {Backends: []node.Backend{{URL: "http://target.test", MaxConcurrent: 1}}}}
	})
}

func TestStoredJobsOfAUsersAPIKeysHaveOneShareAfterARestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(time.Second) })
		const body = `{"idempotent_key":"%d","method":"POST","url":"http://target.test/","body":%q,"headers":{"X-Api-Key":"%d"}}`
		for i := range 30 {
			user, key := "ada", i
			if i >= 24 {
				user, key = "bob", 0
			}
			s.As(user, "POST", "/jobs", fmt.Sprintf(body, i, user, key)).Want(t, 201, "")
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		s.Node.WaitIdle()
		for _, r := range s.Target.Requests()[20:] {
			if string(r.Body) == "bob" {
				t.Fatal("Bob has not got every second request")
			}
		}
	}, fixture.WithUserTokens, fixture.Takes(10, 1))
}
