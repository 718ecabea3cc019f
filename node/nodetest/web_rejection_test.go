package nodetest_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// playSites runs a test at the port of a route with a URL, with one backend, and with two. answer sets how all backends respond.
func playSites(t *testing.T, test func(t *testing.T, s *stage, answer func(func(nodetest.Request) nodetest.Reply))) {
	t.Helper()
	for name, route := range map[string]string{
		"url": `url: "http://target.test"`, "one": `urls: ["http://target.test"]`, "two": `urls: ["http://target.test", "http://other.test"]`,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "aquifer.yaml")
			play(t, func(t *testing.T, s *stage) {
				s.loadYAML(path, `routes: {api: {listen: ":3000", `+route+`}}`)
				other := s.Target("other.test")
				test(t, s, func(f func(nodetest.Request) nodetest.Reply) {
					s.target.Answer(f)
					other.Answer(f)
				})
			}, func(c *node.Config) { c.ConfigPath = path })
		})
	}
}

func (s *stage) visit(user, method, path string, headers ...string) *viaCall {
	return s.callPort(method, path, append(headers, "X-Aqueduct-User-Id", user, "X-Visitor", user, "Cookie", "lang=en")...)
}

func (s *stage) navigate(user, method, path string) *viaCall {
	return s.visit(user, method, path, "Sec-Fetch-Mode", "navigate")
}

func (c *viaCall) wantAtOnce(t *testing.T, status int, text string) {
	t.Helper()
	if c.want(t, status, text); c.took > 50*time.Millisecond {
		t.Errorf("the response with status %d took %v", status, c.took)
	}
}

func noneLeft(r nodetest.Reply) nodetest.Reply {
	return r.With("RateLimit-Limit", "5").With("RateLimit-Remaining", "0").With("RateLimit-Reset", "60")
}

func TestVisitorsRejectionPausesNoOtherVisitor(t *testing.T) {
	limited := nodetest.Status(429).With("Retry-After", "60").Body("slow down")
	for _, rejection := range []nodetest.Reply{limited, noneLeft(limited)} {
		playSites(t, func(t *testing.T, s *stage, answer func(func(nodetest.Request) nodetest.Reply)) {
			until := time.Now().Add(time.Minute)
			answer(func(r nodetest.Request) nodetest.Reply {
				if r.Header.Get("X-Visitor") == "ada" && time.Now().Before(until) {
					return rejection
				}
				return nodetest.Text("welcome")
			})
			var waiting []*viaCall
			for i := range 8 {
				waiting = append(waiting, s.visit("ada", "POST", fmt.Sprint("/login/", i)))
				time.Sleep(10 * time.Millisecond)
			}
			for range 5 {
				s.navigate("ada", "POST", "/login/0").wantAtOnce(t, 429, "slow down")
			}
			s.visit("bob", "POST", "/login/0").wantAtOnce(t, 200, "welcome")
			s.navigate("bob", "POST", "/login/0").wantAtOnce(t, 200, "welcome")
			for _, c := range waiting {
				c.want(t, 200, "welcome")
			}
		})
	}
}

func TestUsersWithOneCredentialShareItsQuotaAtAPort(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(noneLeft(nodetest.Status(200)))
		for _, header := range []string{"Authorization", "Private-Token"} {
			s.visit("ada", "GET", "/items", header, "shared").wantAtOnce(t, 200, "")
			if c := s.visit("bob", "GET", "/items", header, "shared").wait(); c.took < 10*time.Second {
				t.Errorf("with the same %s, Bob waited only %v", header, c.took)
			}
		}
	}, site("http://target.test"))
}

func TestMaintenancePageAppearsAtOnceAndEndsWithTheMaintenance(t *testing.T) {
	playSites(t, func(t *testing.T, s *stage, answer func(func(nodetest.Request) nodetest.Reply)) {
		var forms atomic.Int64
		answer(func(r nodetest.Request) nodetest.Reply {
			if r.Method == "POST" {
				forms.Add(1)
			}
			return nodetest.Status(503).With("Retry-After", "30").Body("maintenance")
		})
		var scripts []*viaCall
		for i := range 8 {
			user, path := fmt.Sprint("user-", i%4), fmt.Sprint("/page/", i)
			scripts = append(scripts, s.visit(user, "GET", path))
			time.Sleep(100 * time.Millisecond)
			s.navigate(user, "GET", path).wantAtOnce(t, 503, "maintenance")
			s.visit(user, "POST", path, "Accept", "text/html,application/xhtml+xml,*/*", "User-Agent", "Mozilla/5.0").wantAtOnce(t, 503, "maintenance")
		}
		if forms.Load() != 8 {
			t.Errorf("8 forms were sent %d times", forms.Load())
		}
		answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("back") })
		s.navigate("user-0", "GET", "/page/0").wantAtOnce(t, 200, "back")
		for _, c := range scripts {
			c.want(t, 200, "back")
		}
	})
}

func TestNavigationGetsTheBestPageOfTwoBackends(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		other := s.Target("other.test")
		s.target.Reply(nodetest.Status(503).With("Retry-After", "30").Body("maintenance"))
		for i := range 6 {
			s.navigate(fmt.Sprint("user-", i), "GET", "/").wantAtOnce(t, 200, "")
		}
		other.Stop()
		for i := range 6 {
			time.Sleep(3 * time.Second)
			s.navigate(fmt.Sprint("user-", i), "GET", "/").wantAtOnce(t, 503, "maintenance")
		}
	}, site("http://target.test http://other.test"))
}

func TestFormIsSentOnceAcrossRegions(t *testing.T) {
	playSpill(t, []string{"ord", "iad", "ams"}, func(t *testing.T, s *spillFleet) {
		s.target = s.gpus["iad"]
		for i, status := range []int{429, 503} {
			s.target.Reply(nodetest.Status(status).Body("not now"))
			s.navigate("ada", "PUT", "/form").want(t, status, "not now")
			if got := pathsPut(s.target); got != strings.Repeat("/form", i+1) {
				t.Errorf("after a %d, the backend has got %s", status, got)
			}
		}
	}, site("http://gpu-iad.test"), onlyOtherRegionsFromOrd)
}
