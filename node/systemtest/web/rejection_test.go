package web_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// playSites runs a test at the port of a route with a URL, with one backend, and with two. answer sets how all backends respond.
func playSites(t *testing.T, test func(t *testing.T, s *fixture.Stage, answer func(func(nodetest.Request) nodetest.Reply))) {
	t.Helper()
	for name, route := range map[string]string{
		"url": `url: "http://target.test"`, "one": `urls: ["http://target.test"]`, "two": `urls: ["http://target.test", "http://other.test"]`,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "aquifer.yaml")
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.LoadYAML(path, `routes: {api: {listen: ":3000", `+route+`}}`)
				other := s.Fleet.Target("other.test")
				test(t, s, func(f func(nodetest.Request) nodetest.Reply) {
					s.Target.Answer(f)
					other.Answer(f)
				})
			}, func(c *node.Config) { c.ConfigPath = path })
		})
	}
}

func visit(s *fixture.Stage, user, method, path string, headers ...string) *fixture.ViaCall {
	return s.CallPort(method, path, append(headers, "X-Aqueduct-User-Id", user, "X-Visitor", user, "Cookie", "lang=en")...)
}

func navigate(s *fixture.Stage, user, method, path string) *fixture.ViaCall {
	return visit(s, user, method, path, "Sec-Fetch-Mode", "navigate")
}

func wantAtOnce(c *fixture.ViaCall, t *testing.T, status int, text string) {
	t.Helper()
	if c.Want(t, status, text); c.Took > 50*time.Millisecond {
		t.Errorf("the response with status %d took %v", status, c.Took)
	}
}

func noneLeft(r nodetest.Reply) nodetest.Reply {
	return r.With("RateLimit-Limit", "5").With("RateLimit-Remaining", "0").With("RateLimit-Reset", "60")
}

func TestVisitorsRejectionPausesNoOtherVisitor(t *testing.T) {
	limited := nodetest.Status(429).With("Retry-After", "60").Body("slow down")
	for _, rejection := range []nodetest.Reply{limited, noneLeft(limited)} {
		playSites(t, func(t *testing.T, s *fixture.Stage, answer func(func(nodetest.Request) nodetest.Reply)) {
			until := time.Now().Add(time.Minute)
			answer(func(r nodetest.Request) nodetest.Reply {
				if r.Header.Get("X-Visitor") == "ada" && time.Now().Before(until) {
					return rejection
				}
				return nodetest.Text("welcome")
			})
			var waiting []*fixture.ViaCall
			for i := range 8 {
				waiting = append(waiting, visit(s, "ada", "POST", fmt.Sprint("/login/", i)))
				time.Sleep(10 * time.Millisecond)
			}
			for range 5 {
				wantAtOnce(navigate(s, "ada", "POST", "/login/0"), t, 429, "slow down")
			}
			wantAtOnce(visit(s, "bob", "POST", "/login/0"), t, 200, "welcome")
			wantAtOnce(navigate(s, "bob", "POST", "/login/0"), t, 200, "welcome")
			for _, c := range waiting {
				c.Want(t, 200, "welcome")
			}
		})
	}
}

func TestUsersWithOneCredentialShareItsQuotaAtAPort(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(noneLeft(nodetest.Status(200)))
		for _, header := range []string{"Authorization", "Private-Token"} {
			wantAtOnce(visit(s, "ada", "GET", "/items", header, "shared"), t, 200, "")
			if c := visit(s, "bob", "GET", "/items", header, "shared").Wait(); c.Took < 10*time.Second {
				t.Errorf("with the same %s, Bob waited only %v", header, c.Took)
			}
		}
	}, site("http://target.test"))
}

func TestMaintenancePageAppearsAtOnceAndEndsWithTheMaintenance(t *testing.T) {
	playSites(t, func(t *testing.T, s *fixture.Stage, answer func(func(nodetest.Request) nodetest.Reply)) {
		var forms atomic.Int64
		answer(func(r nodetest.Request) nodetest.Reply {
			if r.Method == "POST" {
				forms.Add(1)
			}
			return nodetest.Status(503).With("Retry-After", "30").Body("maintenance")
		})
		var scripts []*fixture.ViaCall
		for i := range 8 {
			user, path := fmt.Sprint("user-", i%4), fmt.Sprint("/page/", i)
			scripts = append(scripts, visit(s, user, "GET", path))
			time.Sleep(100 * time.Millisecond)
			wantAtOnce(navigate(s, user, "GET", path), t, 503, "maintenance")
			wantAtOnce(visit(s, user, "POST", path, "Accept", "text/html,application/xhtml+xml,*/*", "User-Agent", "Mozilla/5.0"), t, 503, "maintenance")
		}
		if forms.Load() != 8 {
			t.Errorf("8 forms were sent %d times", forms.Load())
		}
		answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("back") })
		wantAtOnce(navigate(s, "user-0", "GET", "/page/0"), t, 200, "back")
		for _, c := range scripts {
			c.Want(t, 200, "back")
		}
	})
}

func TestNavigationGetsTheBestPageOfTwoBackends(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		other := s.Fleet.Target("other.test")
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "30").Body("maintenance"))
		for i := range 6 {
			wantAtOnce(navigate(s, fmt.Sprint("user-", i), "GET", "/"), t, 200, "")
		}
		other.Stop()
		for i := range 6 {
			time.Sleep(3 * time.Second)
			wantAtOnce(navigate(s, fmt.Sprint("user-", i), "GET", "/"), t, 503, "maintenance")
		}
	}, site("http://target.test http://other.test"))
}

func TestFormIsSentOnceAcrossRegions(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.Target = s.GPUs["iad"]
		for i, status := range []int{429, 503} {
			s.Target.Reply(nodetest.Status(status).Body("not now"))
			navigate(s.Stage, "ada", "PUT", "/form").Want(t, status, "not now")
			if got := pathsPut(s.Target); got != strings.Repeat("/form", i+1) {
				t.Errorf("after a %d, the backend has got %s", status, got)
			}
		}
	}, site("http://gpu-iad.test"), onlyOtherRegionsFromOrd)
}

func TestPagesFetchGetsTheSitesOwn429AtOnce(t *testing.T) {
	playSites(t, func(t *testing.T, s *fixture.Stage, answer func(func(nodetest.Request) nodetest.Reply)) {
		var posts atomic.Int64
		answer(func(r nodetest.Request) nodetest.Reply {
			if r.Method != "POST" {
				return nodetest.Status(200)
			}
			posts.Add(1)
			return noneLeft(nodetest.Status(429).With("Retry-After", "2").Body("slow down"))
		})
		for range 3 {
			wantAtOnce(visit(s, "ada", "POST", "/login", "User-Agent", "Mozilla/5.0"), t, 429, "slow down")
			wantAtOnce(visit(s, "ada", "POST", "/notes", "User-Agent", "Mozilla/5.0", "Authorization", "Bearer ada"), t, 429, "slow down")
		}
		if posts.Load() != 6 {
			t.Errorf("6 POSTs were sent %d times", posts.Load())
		}
	})
}
