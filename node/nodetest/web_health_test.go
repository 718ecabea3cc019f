package nodetest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const twoCopies = "urls: [http://target.test, http://second.test]"

// siteInFile gives the route "api" the port 3000, the given keys and the defaults of the YAML file.
func siteInFile(t *testing.T, keys string) func(*node.Config) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, `routes: {api: {listen: ":3000", %s}}`, keys), 0o600); err != nil {
		t.Fatal(err)
	}
	read, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "host")
	if err != nil {
		t.Fatal(err)
	}
	return func(c *node.Config) { c.Routes, c.Targets = read.Routes, read.Targets }
}

func (s *stage) wantBackendsUp(want float64) {
	s.t.Helper()
	if got := s.node.Gauge("aquifer_backend_up"); got != want {
		s.t.Errorf("%v backends are up, want %v", got, want)
	}
}

func answerHealth(server *nodetest.Server, health nodetest.Reply) {
	server.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Path == "/healthz" {
			return health
		}
		return nodetest.Text("page")
	})
}

func TestHealthPathDecidesWhateverTheCallsGet(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		answerHealth(s.target, nodetest.Status(500))
		time.Sleep(10 * time.Second)
		s.callPort("GET", "/").want(t, 200, "page")
		s.wantBackendsUp(0)
		answerHealth(s.target, nodetest.Status(200))
		time.Sleep(time.Second)
		s.wantBackendsUp(1)
		answerHealth(s.target, nodetest.Hang())
		for range 6 {
			s.callPort("GET", "/").want(t, 200, "page")
			time.Sleep(8 * time.Second)
			s.wantBackendsUp(1)
		}
	}, siteInFile(t, "url: http://target.test, health_path: /healthz"))
}

func TestOnlyGETsLeaveAHungBackend(t *testing.T) {
	for keys, limit := range map[string]time.Duration{", health_path: /healthz": 12 * time.Second, "": 72 * time.Second} {
		play(t, func(t *testing.T, s *stage) {
			second := s.Target("second.test")
			second.Reply(nodetest.Text("page").Late(time.Millisecond))
			time.Sleep(5 * time.Second)
			s.target.Reply(nodetest.Hang())
			pages := []*viaCall{s.callPort("GET", "/page"), s.callPort("GET", "/page")}
			time.Sleep(time.Microsecond)
			forms := []*viaCall{s.callPort("POST", "/form"), s.callPort("POST", "/form")}
			for _, page := range pages {
				page.wantServedWithin(t, limit)
			}
			s.wantBackendsUp(1)
			s.target.Reply(nodetest.Text("page"))
			time.Sleep(12 * time.Second)
			s.wantBackendsUp(2)
			for _, form := range forms {
				form.wait()
			}
			if gets, posts := countRequests("/page", s.target, second), countRequests("/form", s.target, second); gets != 3 || posts != 2 {
				t.Errorf("the backends got %d GETs and %d POSTs, want 3 and 2", gets, posts)
			}
		}, siteInFile(t, twoCopies+", max_concurrent: 4, timeout: 100"+keys))
	}
}

func TestSlowGETAtTheOnlyWorkerRunsOnceWithoutAHealthPath(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		second := s.Target("second.test")
		time.Sleep(5 * time.Second)
		s.target.Reply(nodetest.Text("report").Late(30 * time.Second))
		second.Reply(nodetest.Text("report").Late(time.Second))
		for _, page := range []*viaCall{s.callPort("GET", "/report"), s.callPort("GET", "/report")} {
			page.want(t, 200, "report")
		}
		if slow, quick := countRequests("/report", s.target), countRequests("/report", second); slow != 1 || quick != 1 {
			t.Errorf("the backends got %d and %d requests", slow, quick)
		}
	}, siteInFile(t, twoCopies+", max_concurrent: 4"))
}

func TestFirstCallWaitsForABackendThatHasPassedItsChecks(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		time.Sleep(10 * time.Second)
		s.target.Stop()
		time.Sleep(time.Second)
		form := s.callPort("POST", "/form")
		time.Sleep(20 * time.Second)
		s.target.Start()
		form.want(t, 200, "")
	}, siteInFile(t, "url: http://target.test, health_path: /healthz"))
}

func TestGETStaysIfNoBackendAnswers(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("page").Late(40 * time.Second))
		time.Sleep(5 * time.Second)
		s.callPort("GET", "/page").wantServedWithin(t, 40*time.Second)
	}, siteInFile(t, twoCopies+", health_path: /healthz"))
}

func TestGETLeavesABackendThatHasVanishedFromDNS(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.Target("second.test").Reply(nodetest.Text("page"))
		s.Net.Publish("pods.test", s.Net.Machine("target.test"))
		time.Sleep(5 * time.Second)
		s.target.Reply(nodetest.Hang())
		page := s.callPort("GET", "/page")
		time.Sleep(time.Second)
		s.Net.Publish("pods.test", s.Net.Machine("second.test"))
		page.wantServedWithin(t, 16*time.Second)
	}, siteInFile(t, "urls: [dns+http://pods.test]"))
}

func TestCallsWaitForTheDeploymentOfTheOnlyBackend(t *testing.T) {
	for _, keys := range []string{"url: http://target.test", "urls: [http://target.test]", "url: http://target.test, health_path: /healthz"} {
		play(t, func(t *testing.T, s *stage) {
			s.callPort("GET", "/").want(t, 200, "")
			time.Sleep(2 * time.Minute)
			s.target.Stop()
			time.Sleep(time.Millisecond)
			var calls []*viaCall
			for range 10 {
				calls = append(calls, s.callPort("POST", "/form"), s.callPort("GET", "/", "Sec-Fetch-Mode", "navigate"))
			}
			time.Sleep(28 * time.Second)
			s.target.Start()
			for _, c := range calls {
				c.wantServedWithin(t, 28200*time.Millisecond)
			}
			s.target.Stop()
			first := s.callPort("GET", "/").want(t, 502, "")
			if next := s.callPort("GET", "/").want(t, 502, ""); first.took > 42*time.Second || next.took > 10*time.Second {
				t.Errorf("%s: calls to a dead backend failed after %v and %v", keys, first.took, next.took)
			}
		}, siteInFile(t, keys))
	}
}

func TestCallsDoNotWaitForABackendThatNeverWorkedOrIsNotHeld(t *testing.T) {
	for _, keys := range []string{"url: http://absent.test", "url: http://target.test, hold_while_down: 0"} {
		play(t, func(t *testing.T, s *stage) {
			first := s.callPort("GET", "/").wait()
			s.target.Stop()
			if took := max(first.took, s.callPort("GET", "/").want(t, 502, "").took); took > 12*time.Second {
				t.Errorf("%s: a call failed after %v", keys, took)
			}
		}, siteInFile(t, keys))
	}
}

func TestNameWithSeveralAddressesGetsOneWarningAndStaysHiddenFromVisitors(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		const header = "X-Aqueduct-Backend"
		atPort, atAPI := s.callPort("GET", "/").wait().header.Get(header), s.startVia().wait().header.Get(header)
		if atPort != "backend-1" || atAPI != "http://target.test" {
			t.Errorf("the backend is %q at the port, and %q under /via/", atPort, atAPI)
		}
		s.Net.Publish("target.test", s.Net.MachineAt("a.test", "10.9.0.1"), s.Net.MachineAt("b.test", "10.9.0.2"))
		time.Sleep(time.Minute)
		if n := strings.Count(fmt.Sprint(s.node.Log()), "put dns+ before"); n != 1 {
			t.Errorf("got %d warnings", n)
		}
	}, siteInFile(t, "urls: [http://target.test]"))
}
