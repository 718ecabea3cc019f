package web_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// closesOnHangUp makes a backend behave like nginx. Its pages take queryTime, and it closes the connection of a report once that is
// half-closed.
func closesOnHangUp(r nodetest.Request) nodetest.Reply {
	switch r.Path {
	case "/page":
		return nodetest.Text("rows").Late(queryTime)
	case "/report":
		return nodetest.Hang()
	}
	return nodetest.Status(200)
}

// abandonReport loads a page, which sets the usual time, and then hangs up a request on the same connection after a second.
func abandonReport(s *fixture.Stage, backend *nodetest.Server) {
	s.T.Helper()
	backend.Answer(closesOnHangUp)
	s.StartViaRequest("GET", "/via/api/page", "").Want(s.T, 200, "rows")
	report := s.StartViaRequest("GET", "/via/api/report", "")
	time.Sleep(time.Second)
	report.HangUp()
	time.Sleep(100 * time.Millisecond)
	if backend.Open() != 0 {
		s.T.Error("the hang-up has not reached the backend")
	}
}

// wantUsualTimeKept checks that an abandoned request keeps the backend's only slot for the usual time, and is not sent again.
func wantUsualTimeKept(s *fixture.Stage, backend *nodetest.Server) {
	s.T.Helper()
	abandonReport(s, backend)
	start := time.Now()
	s.StartViaRequest("GET", "/via/api/next", "").Want(s.T, 200, "")
	if waited := time.Since(start); waited < queryTime-2*time.Second || waited > queryTime {
		s.T.Errorf("the next request waited for %v", waited)
	}
	time.Sleep(time.Minute)
	reports := 0
	for _, r := range backend.Requests() {
		if r.Path == "/report" {
			reports++
		}
	}
	if reports != 1 {
		s.T.Errorf("the backend got %d reports", reports)
	}
}

func TestWebHangUpReachesTheBackend(t *testing.T) {
	for name, route := range map[string]node.Route{"url": {URL: "http://target.test"}, "urls": {URLs: "http://target.test"}} {
		route.MaxConcurrent, route.PlainHTTP = 1, true
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(_ *testing.T, s *fixture.Stage) { wantUsualTimeKept(s, s.Target) }, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": route}
				c.Targets.Hosts = map[string]node.Target{"target.test": {RPS: 1000, MaxConcurrent: 1, Metering: pace.Metering{LearnLimits: true}}}
			})
		})
	}
}

func TestWebHangUpReachesTheBackendOfTheRouteOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.EnterBesideOwner()
		wantUsualTimeKept(r.Stage, r.Target)
	}, oneSlotService("http://target.test", 0))
}

func TestWebHangUpReachesTheBackendInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *fixture.SpillFleet) {
		wantUsualTimeKept(s.Stage, s.GPUs["iad"])
	}, oneSlotService("http://gpu-iad.test", 0), func(c *node.Config) {
		if c.Regions.Self == "ord" {
			c.Routes["api"] = node.Route{Backends: []node.Backend{{Regions: []string{"all"}}}, PlainHTTP: true}
		}
	})
}

func TestWebSlotKeptAfterACloseDoesNotDelayAShutdown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		abandonReport(s, s.Target)
		start := time.Now()
		s.Node.Stop()
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	}, oneSlotService("http://target.test", 0))
}

func TestWebFailureAfterAHangUpIsNotTheBackends(t *testing.T) {
	const patience = 40 * time.Second // a backend that is silent for so long would count as hung
	for name, reply := range map[string]nodetest.Reply{
		"close":    nodetest.Status(200).CloseAfter(0),
		"reset":    nodetest.Reset(),
		"499":      nodetest.Status(499),
		"500":      nodetest.Status(500),
		"503":      nodetest.Status(503).With("Retry-After", "20"),
		"cut body": nodetest.Text("rows").Announce(100).CloseAfter(1000),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Path == "/report" {
						return reply.Late(patience + time.Second)
					}
					return nodetest.Status(200)
				})
				s.StartViaRequest("GET", "/via/api/page", "").Want(t, 200, "") // sets the usual time
				for range 6 {
					report := s.StartViaRequest("GET", "/via/api/report", "")
					time.Sleep(patience)
					report.HangUp()
					time.Sleep(2 * time.Second)
					if up, log := s.Node.Gauge("aquifer_backend_up"), strings.Join(s.Node.Log(), "\n"); up != 1 || strings.Contains(log, "is failing") {
						t.Fatalf("the backend counts as failing:\n%s", log)
					}
				}
				s.StartVia().WantServedWithin(t, time.Second)
			}, oneSlotService("http://target.test", 0))
		})
	}
}
