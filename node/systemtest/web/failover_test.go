package web_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBrokenConnectionMovesOnlyASafeRequestAndOnlyOnce(t *testing.T) {
	for _, c := range []struct {
		method               string
		breaks, status, sent int
	}{{"GET", 1, 200, 2}, {"HEAD", 1, 200, 2}, {"GET", 9, 502, 2}, {"POST", 1, 502, 1}, {"DELETE", 1, 502, 1}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			var sent atomic.Int64
			for _, server := range []*nodetest.Server{s.Target, s.Fleet.Target("second.test"), s.Fleet.Target("third.test")} {
				server.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Path == "/page" && int(sent.Add(1)) <= c.breaks {
						return nodetest.Reset()
					}
					return nodetest.Status(200)
				})
			}
			s.CallPort(c.method, "/page").Want(t, c.status, "")
			if int(sent.Load()) != c.sent {
				t.Errorf("%+v: sent %d times", c, sent.Load())
			}
		}, site("http://target.test http://second.test http://third.test"))
	}
}

func TestOnlyASafeRequestLeavesAnOwnerThatHangs(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		owner := r.EnterBesideOwner()
		r.Target.Reply(nodetest.Text("page").Late(2 * time.Second))
		page, form := r.CallPort("GET", "/page"), r.CallPort("POST", "/form")
		time.Sleep(time.Second)
		r.Cut(owner, true)
		defer r.Cut(owner, false)
		page.WantServedWithin(t, 30*time.Second)
		if wait := form.Want(t, 504, "may have accepted").Header.Get("Retry-After"); wait != "" {
			t.Errorf("the 504 invites a retry after %s s", wait)
		}
		if n := fixture.CountRequests("/form", r.Target); n != 1 {
			t.Errorf("the form was sent %d times", n)
		}
	}, fixture.OwnPort(node.Route{URLs: "http://target.test", MaxConcurrent: 6}))
}

func TestPathAloneMakesAModelCallAtAPortOnlyIfServersListModels(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		servers := []*nodetest.Server{s.Target, s.Fleet.Target("other.test")}
		for _, server := range servers {
			server.Answer(func(r nodetest.Request) nodetest.Reply {
				if r.Path == "/v1/models" {
					return nodetest.Text(`{"object":"list","data":[{"id":"` + r.Host + `","object":"model"}]}`)
				}
				return nodetest.Status(404)
			})
		}
		s.CallPort("DELETE", "/api/v1/files/x").Want(t, 404, "")
		s.CallPort("GET", "/v1/models").Want(t, 200, "target.test").Want(t, 200, "other.test")
		s.CallPort("DELETE", "/v1/files/x").Want(t, 404, "")
		if before, after := fixture.CountRequests("/api/v1/files/x", servers...), fixture.CountRequests("/v1/files/x", servers...); before != 1 || after != 2 {
			t.Errorf("a DELETE reached %d backends before they had listed models, and %d afterwards", before, after)
		}
	}, site("http://target.test http://other.test"))
}

func TestPageThatARestartHasCutWaitsForTheBackendOnce(t *testing.T) {
	for _, keys := range []string{"url: http://target.test", "urls: [http://target.test]"} {
		for restarts, status := range map[int]int{1: 200, 2: 502} {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.CallPort("GET", "/").Want(t, 200, "")
				time.Sleep(time.Second)
				s.Target.Reply(nodetest.Text("page").Late(4 * time.Second))
				page := s.CallPort("GET", "/page")
				for range restarts {
					time.Sleep(3 * time.Second)
					s.Target.Stop()
					time.Sleep(8 * time.Second)
					s.Target.Start()
				}
				page.Want(t, status, "")
			}, siteInFile(t, keys))
		}
	}
}

func TestOnlyBackendGetsABrokenGETOnceMore(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://target.test"}, {URLs: "http://target.test", MaxConcurrent: 1}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Reset())
			s.CallPort("GET", "/page").Want(t, 502, "")
			s.CallPort("POST", "/form").Want(t, 502, "")
			if gets, posts := fixture.CountRequests("/page", s.Target), fixture.CountRequests("/form", s.Target); gets != 2 || posts != 1 {
				t.Errorf("the backend got %d GETs and %d POSTs, want 2 and 1", gets, posts)
			}
		}, fixture.OwnPort(route))
	}
}
