package web_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantExtraSlot abandons a request in the backend's only slot, and checks that another user is served.
func wantExtraSlot(s *fixture.Stage) {
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Path == "/stuck" {
			return ignoresHangUp
		}
		return nodetest.Status(200)
	})
	stuck := s.StartViaRequest("PUT", "/via/api/stuck", "", "X-Aqueduct-User-Id", "ada")
	time.Sleep(time.Second)
	stuck.HangUp()
	own := s.StartViaRequest("PUT", "/via/api/own", "", "X-Aqueduct-User-Id", "ada")
	start := time.Now()
	for range 3 {
		s.StartViaRequest("PUT", "/via/api/page", "", "X-Aqueduct-User-Id", "bob").Want(s.T, 200, "")
	}
	if got, took := pathsPut(s.Target), time.Since(start); got != "/stuck/page/page/page" || took > 3*time.Second {
		s.T.Errorf("the backend got %s in %v", got, took)
	}
	own.HangUp()
}

func TestAbandonedRequestDoesNotStopOtherUsers(t *testing.T) {
	for name, route := range map[string]node.Route{
		"url":               {URL: "http://target.test"},
		"urls":              {URLs: "http://target.test"},
		"a backend is down": {URLs: "http://target.test http://down.test"},
	} {
		route.MaxConcurrent, route.PlainHTTP = 1, true
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(_ *testing.T, s *fixture.Stage) { wantExtraSlot(s) }, func(c *node.Config) { c.Routes = map[string]node.Route{"api": route} })
		})
	}
}

func TestAbandonedRequestDoesNotStopOtherUsersInACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.EnterBesideOwner()
		wantExtraSlot(r.Stage)
	}, oneSlotService("http://target.test", 0))
}

func TestNewestCallIsSentFirstAfterHangUps(t *testing.T) {
	for name, web := range map[string]bool{"web requests": true, "model calls": false} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("{}").Late(time.Second) })
				const calls = 60
				for i := range calls {
					c := s.StartViaRequest("POST", "/via/api/v1/chat/completions", `{"model":"m","messages":[]}`, "Number", strconv.Itoa(i))
					time.AfterFunc(5*time.Second, c.HangUp)
					time.Sleep(300 * time.Millisecond)
				}
				sent := s.Target.Requests()
				if n, _ := strconv.Atoi(sent[len(sent)-1].Header.Get("Number")); n < calls-5 {
					t.Errorf("the backend works on call %d of %d", n, calls)
				}
				time.Sleep(10 * time.Second)
			}, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": {URL: "http://target.test", MaxConcurrent: 1, PlainHTTP: web}}
			})
		})
	}
}
