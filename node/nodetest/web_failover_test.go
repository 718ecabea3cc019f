package nodetest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func countRequests(path string, servers ...*nodetest.Server) (n int) {
	for _, server := range servers {
		for _, r := range server.Requests() {
			if r.Path == path {
				n++
			}
		}
	}
	return n
}

func TestBrokenConnectionMovesOnlyASafeRequestAndOnlyOnce(t *testing.T) {
	for _, c := range []struct {
		method               string
		breaks, status, sent int
	}{{"GET", 1, 200, 2}, {"HEAD", 1, 200, 2}, {"GET", 9, 502, 2}, {"POST", 1, 502, 1}, {"DELETE", 1, 502, 1}} {
		play(t, func(t *testing.T, s *stage) {
			var sent atomic.Int64
			for _, server := range []*nodetest.Server{s.target, s.Target("second.test"), s.Target("third.test")} {
				server.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Path == "/page" && int(sent.Add(1)) <= c.breaks {
						return nodetest.Reset()
					}
					return nodetest.Status(200)
				})
			}
			s.callPort(c.method, "/page").want(t, c.status, "")
			if int(sent.Load()) != c.sent {
				t.Errorf("%+v: sent %d times", c, sent.Load())
			}
		}, site("http://target.test http://second.test http://third.test"))
	}
}

func TestOnlyASafeRequestLeavesAnOwnerThatHangs(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		owner := r.enterBesideOwner()
		r.target.Reply(nodetest.Text("page").Late(2 * time.Second))
		page, form := r.callPort("GET", "/page"), r.callPort("POST", "/form")
		time.Sleep(time.Second)
		r.cut(owner, true)
		defer r.cut(owner, false)
		page.wantServedWithin(t, 30*time.Second)
		if wait := form.want(t, 504, "may have accepted").header.Get("Retry-After"); wait != "" {
			t.Errorf("the 504 invites a retry after %s s", wait)
		}
		if n := countRequests("/form", r.target); n != 1 {
			t.Errorf("the form was sent %d times", n)
		}
	}, ownPort(node.Route{URLs: "http://target.test", MaxConcurrent: 6}))
}

func TestPathAloneMakesAModelCallAtAPortOnlyIfServersListModels(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		servers := []*nodetest.Server{s.target, s.Target("other.test")}
		for _, server := range servers {
			server.Answer(func(r nodetest.Request) nodetest.Reply {
				if r.Path == "/v1/models" {
					return nodetest.Text(`{"object":"list","data":[{"id":"` + r.Host + `","object":"model"}]}`)
				}
				return nodetest.Status(404)
			})
		}
		s.callPort("DELETE", "/api/v1/files/x").want(t, 404, "")
		s.callPort("GET", "/v1/models").want(t, 200, "target.test").want(t, 200, "other.test")
		s.callPort("DELETE", "/v1/files/x").want(t, 404, "")
		if before, after := countRequests("/api/v1/files/x", servers...), countRequests("/v1/files/x", servers...); before != 1 || after != 2 {
			t.Errorf("a DELETE reached %d backends before they had listed models, and %d afterwards", before, after)
		}
	}, site("http://target.test http://other.test"))
}

func TestPageThatARestartHasCutWaitsForTheBackendOnce(t *testing.T) {
	for _, keys := range []string{"url: http://target.test", "urls: [http://target.test]"} {
		for restarts, status := range map[int]int{1: 200, 2: 502} {
			play(t, func(t *testing.T, s *stage) {
				s.callPort("GET", "/").want(t, 200, "")
				time.Sleep(time.Second)
				s.target.Reply(nodetest.Text("page").Late(4 * time.Second))
				page := s.callPort("GET", "/page")
				for range restarts {
					time.Sleep(3 * time.Second)
					s.target.Stop()
					time.Sleep(8 * time.Second)
					s.target.Start()
				}
				page.want(t, status, "")
			}, siteInFile(t, keys))
		}
	}
}

func TestOnlyBackendGetsABrokenGETOnceMore(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://target.test"}, {URLs: "http://target.test", MaxConcurrent: 1}} {
		play(t, func(t *testing.T, s *stage) {
			s.target.Reply(nodetest.Reset())
			s.callPort("GET", "/page").want(t, 502, "")
			s.callPort("POST", "/form").want(t, 502, "")
			if gets, posts := countRequests("/page", s.target), countRequests("/form", s.target); gets != 2 || posts != 1 {
				t.Errorf("the backend got %d GETs and %d POSTs, want 2 and 1", gets, posts)
			}
		}, ownPort(route))
	}
}
