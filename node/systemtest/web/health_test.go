package web_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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

func wantBackendsUp(s *fixture.Stage, want float64) {
	s.T.Helper()
	if got := s.Node.Gauge("aquifer_backend_up"); got != want {
		s.T.Errorf("%v backends are up, want %v", got, want)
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
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		answerHealth(s.Target, nodetest.Status(500))
		time.Sleep(10 * time.Second)
		s.CallPort("GET", "/").Want(t, 200, "page")
		wantBackendsUp(s, 0)
		answerHealth(s.Target, nodetest.Status(200))
		time.Sleep(time.Second)
		wantBackendsUp(s, 1)
		answerHealth(s.Target, nodetest.Hang())
		for range 6 {
			s.CallPort("GET", "/").Want(t, 200, "page")
			time.Sleep(8 * time.Second)
			wantBackendsUp(s, 1)
		}
	}, siteInFile(t, "url: http://target.test, health_path: /healthz"))
}

func TestOnlyGETsLeaveAHungBackend(t *testing.T) {
	for keys, limit := range map[string]time.Duration{", health_path: /healthz": 12 * time.Second, "": 72 * time.Second} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			second := s.Fleet.Target("second.test")
			second.Reply(nodetest.Text("page").Late(time.Millisecond))
			time.Sleep(5 * time.Second)
			s.Target.Reply(nodetest.Hang())
			pages := []*fixture.ViaCall{s.CallPort("GET", "/page"), s.CallPort("GET", "/page")}
			time.Sleep(time.Microsecond)
			forms := []*fixture.ViaCall{s.CallPort("POST", "/form"), s.CallPort("POST", "/form")}
			for _, page := range pages {
				page.WantServedWithin(t, limit)
			}
			wantBackendsUp(s, 1)
			s.Target.Reply(nodetest.Text("page"))
			time.Sleep(12 * time.Second)
			wantBackendsUp(s, 2)
			for _, form := range forms {
				form.Wait()
			}
			if gets, posts := fixture.CountRequests("/page", s.Target, second), fixture.CountRequests("/form", s.Target, second); gets != 3 || posts != 2 {
				t.Errorf("the backends got %d GETs and %d POSTs, want 3 and 2", gets, posts)
			}
		}, siteInFile(t, twoCopies+", max_concurrent: 4, timeout: 100"+keys))
	}
}

func TestSlowGETAtTheOnlyWorkerRunsOnceWithoutAHealthPath(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		second := s.Fleet.Target("second.test")
		time.Sleep(5 * time.Second)
		s.Target.Reply(nodetest.Text("report").Late(30 * time.Second))
		second.Reply(nodetest.Text("report").Late(time.Second))
		for _, page := range []*fixture.ViaCall{s.CallPort("GET", "/report"), s.CallPort("GET", "/report")} {
			page.Want(t, 200, "report")
		}
		if slow, quick := fixture.CountRequests("/report", s.Target), fixture.CountRequests("/report", second); slow != 1 || quick != 1 {
			t.Errorf("the backends got %d and %d requests", slow, quick)
		}
	}, siteInFile(t, twoCopies+", max_concurrent: 4"))
}

func TestFirstCallWaitsForABackendThatHasPassedItsChecks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		time.Sleep(10 * time.Second)
		s.Target.Stop()
		time.Sleep(time.Second)
		form := s.CallPort("POST", "/form")
		time.Sleep(20 * time.Second)
		s.Target.Start()
		form.Want(t, 200, "")
	}, siteInFile(t, "url: http://target.test, health_path: /healthz"))
}

func TestGETStaysIfNoBackendAnswers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("page").Late(40 * time.Second))
		time.Sleep(5 * time.Second)
		s.CallPort("GET", "/page").WantServedWithin(t, 40*time.Second)
	}, siteInFile(t, twoCopies+", health_path: /healthz"))
}

func TestGETLeavesABackendThatHasVanishedFromDNS(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("second.test").Reply(nodetest.Text("page"))
		s.Net.Publish("pods.test", s.Net.Machine("target.test"))
		time.Sleep(5 * time.Second)
		s.Target.Reply(nodetest.Hang())
		page := s.CallPort("GET", "/page")
		time.Sleep(time.Second)
		s.Net.Publish("pods.test", s.Net.Machine("second.test"))
		page.WantServedWithin(t, 16*time.Second)
	}, siteInFile(t, "urls: [dns+http://pods.test]"))
}

func TestCallsWaitForTheDeploymentOfTheOnlyBackend(t *testing.T) {
	for _, keys := range []string{"url: http://target.test", "urls: [http://target.test]", "url: http://target.test, health_path: /healthz"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.CallPort("GET", "/").Want(t, 200, "")
			time.Sleep(2 * time.Minute)
			s.Target.Stop()
			time.Sleep(time.Millisecond)
			var calls []*fixture.ViaCall
			for range 10 {
				calls = append(calls, s.CallPort("POST", "/form"), s.CallPort("GET", "/", "Sec-Fetch-Mode", "navigate"))
			}
			time.Sleep(28 * time.Second)
			s.Target.Start()
			for _, c := range calls {
				c.WantServedWithin(t, 28200*time.Millisecond)
			}
			s.Target.Stop()
			first := s.CallPort("GET", "/").Want(t, 502, "")
			if next := s.CallPort("GET", "/").Want(t, 502, ""); first.Took > 42*time.Second || next.Took > 10*time.Second {
				t.Errorf("%s: calls to a dead backend failed after %v and %v", keys, first.Took, next.Took)
			}
		}, siteInFile(t, keys))
	}
}

func TestCallsDoNotWaitForABackendThatNeverWorkedOrIsNotHeld(t *testing.T) {
	for _, keys := range []string{"url: http://absent.test", "url: http://target.test, hold_while_down: 0"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			first := s.CallPort("GET", "/").Wait()
			s.Target.Stop()
			if took := max(first.Took, s.CallPort("GET", "/").Want(t, 502, "").Took); took > 12*time.Second {
				t.Errorf("%s: a call failed after %v", keys, took)
			}
		}, siteInFile(t, keys))
	}
}

func TestNameWithSeveralAddressesGetsOneWarningAndStaysHiddenFromVisitors(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const header = "X-Aqueduct-Backend"
		atPort, atAPI := s.CallPort("GET", "/").Wait().Header.Get(header), s.StartVia().Wait().Header.Get(header)
		if atPort != "backend-1" || atAPI != "http://target.test" {
			t.Errorf("the backend is %q at the port, and %q under /via/", atPort, atAPI)
		}
		s.Net.Publish("target.test", s.Net.MachineAt("a.test", "10.9.0.1"), s.Net.MachineAt("b.test", "10.9.0.2"))
		time.Sleep(time.Minute)
		if n := strings.Count(fmt.Sprint(s.Node.Log()), "put dns+ before"); n != 1 {
			t.Errorf("got %d warnings", n)
		}
	}, siteInFile(t, "urls: [http://target.test]"))
}
