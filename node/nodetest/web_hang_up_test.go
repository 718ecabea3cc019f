package nodetest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/pace"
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
func (s *stage) abandonReport(backend *nodetest.Server) {
	s.t.Helper()
	backend.Answer(closesOnHangUp)
	s.startViaRequest("GET", "/via/api/page", "").want(s.t, 200, "rows")
	report := s.startViaRequest("GET", "/via/api/report", "")
	time.Sleep(time.Second)
	report.hangUp()
	time.Sleep(100 * time.Millisecond)
	if backend.Open() != 0 {
		s.t.Error("the hang-up has not reached the backend")
	}
}

// wantUsualTimeKept checks that an abandoned request keeps the backend's only slot for the usual time, and is not sent again.
func (s *stage) wantUsualTimeKept(backend *nodetest.Server) {
	s.t.Helper()
	s.abandonReport(backend)
	start := time.Now()
	s.startViaRequest("GET", "/via/api/next", "").want(s.t, 200, "")
	if waited := time.Since(start); waited < queryTime-2*time.Second || waited > queryTime {
		s.t.Errorf("the next request waited for %v", waited)
	}
	time.Sleep(time.Minute)
	reports := 0
	for _, r := range backend.Requests() {
		if r.Path == "/report" {
			reports++
		}
	}
	if reports != 1 {
		s.t.Errorf("the backend got %d reports", reports)
	}
}

func TestWebHangUpReachesTheBackend(t *testing.T) {
	for name, route := range map[string]node.Route{"url": {URL: "http://target.test"}, "urls": {URLs: "http://target.test"}} {
		route.MaxConcurrent, route.PlainHTTP = 1, true
		t.Run(name, func(t *testing.T) {
			play(t, func(_ *testing.T, s *stage) { s.wantUsualTimeKept(s.target) }, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": route}
				c.Targets.Hosts = map[string]node.Target{"target.test": {RPS: 1000, MaxConcurrent: 1, Metering: pace.Metering{LearnLimits: true}}}
			})
		})
	}
}

func TestWebHangUpReachesTheBackendOfTheRouteOwner(t *testing.T) {
	runCluster(t, "static", 3, func(_ *testing.T, r *testCluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.enterBesideOwner()
		r.wantUsualTimeKept(r.target)
	}, oneSlotService("http://target.test", 0))
}

func TestWebHangUpReachesTheBackendInAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *spillFleet) {
		s.wantUsualTimeKept(s.gpus["iad"])
	}, oneSlotService("http://gpu-iad.test", 0), func(c *node.Config) {
		if c.Regions.Self == "ord" {
			c.Routes["api"] = node.Route{Backends: &[]node.Backend{{Regions: []string{"all"}}}, PlainHTTP: true}
		}
	})
}

func TestWebSlotKeptAfterACloseDoesNotDelayAShutdown(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.abandonReport(s.target)
		start := time.Now()
		s.node.Stop()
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
			play(t, func(t *testing.T, s *stage) {
				s.target.Answer(func(r nodetest.Request) nodetest.Reply {
					if r.Path == "/report" {
						return reply.Late(patience + time.Second)
					}
					return nodetest.Status(200)
				})
				s.startViaRequest("GET", "/via/api/page", "").want(t, 200, "") // sets the usual time
				for range 6 {
					report := s.startViaRequest("GET", "/via/api/report", "")
					time.Sleep(patience)
					report.hangUp()
					time.Sleep(2 * time.Second)
					if up, log := s.node.Gauge("aquifer_backend_up"), strings.Join(s.node.Log(), "\n"); up != 1 || strings.Contains(log, "is failing") {
						t.Fatalf("the backend counts as failing:\n%s", log)
					}
				}
				s.startVia().wantServedWithin(t, time.Second)
			}, oneSlotService("http://target.test", 0))
		})
	}
}
