package nodetest_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// wantExtraSlot abandons a request in the backend's only slot, and checks that another user is served.
func (s *stage) wantExtraSlot() {
	s.target.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Path == "/stuck" {
			return ignoresHangUp
		}
		return nodetest.Status(200)
	})
	stuck := s.startViaRequest("PUT", "/via/api/stuck", "", "X-Aqueduct-User-Id", "ada")
	time.Sleep(time.Second)
	stuck.hangUp()
	own := s.startViaRequest("PUT", "/via/api/own", "", "X-Aqueduct-User-Id", "ada")
	start := time.Now()
	for range 3 {
		s.startViaRequest("PUT", "/via/api/page", "", "X-Aqueduct-User-Id", "bob").want(s.t, 200, "")
	}
	if got, took := pathsPut(s.target), time.Since(start); got != "/stuck/page/page/page" || took > 3*time.Second {
		s.t.Errorf("the backend got %s in %v", got, took)
	}
	own.hangUp()
}

func TestAbandonedRequestDoesNotStopOtherUsers(t *testing.T) {
	for name, route := range map[string]node.Route{
		"url":               {URL: "http://target.test"},
		"urls":              {URLs: "http://target.test"},
		"a backend is down": {URLs: "http://target.test http://down.test"},
	} {
		route.MaxConcurrent, route.PlainHTTP = 1, true
		t.Run(name, func(t *testing.T) {
			play(t, func(_ *testing.T, s *stage) { s.wantExtraSlot() }, func(c *node.Config) { c.Routes = map[string]node.Route{"api": route} })
		})
	}
}

func TestAbandonedRequestDoesNotStopOtherUsersInACluster(t *testing.T) {
	runCluster(t, "static", 3, func(_ *testing.T, r *testCluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.enterBesideOwner()
		r.wantExtraSlot()
	}, oneSlotService("http://target.test", 0))
}

func TestNewestCallIsSentFirstAfterHangUps(t *testing.T) {
	for name, web := range map[string]bool{"web requests": true, "model calls": false} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("{}").Late(time.Second) })
				const calls = 60
				for i := range calls {
					c := s.startViaRequest("POST", "/via/api/v1/chat/completions", `{"model":"m","messages":[]}`, "Number", strconv.Itoa(i))
					time.AfterFunc(5*time.Second, c.hangUp)
					time.Sleep(300 * time.Millisecond)
				}
				sent := s.target.Requests()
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
