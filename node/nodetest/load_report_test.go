package nodetest_test

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/registry"
)

// loadOf summarizes the load headers that do not depend on the CPU use of the test process.
func loadOf(h http.Header) string {
	if h.Get("X-Aqueduct-Http-Capacity") == "" || h.Get("X-Aqueduct-WS-Capacity") == "" {
		return "no capacity"
	}
	return fmt.Sprint(h.Values("X-Aqueduct-Fullness"), h.Values("X-Aqueduct-Http-Users"), h.Values("X-Aqueduct-WS-Sessions"))
}

// backlogOfTen makes the backlog the only limit that counts toward the fullness.
func backlogOfTen(c *node.Config) { c.Pacing.MaxPendingPerUpstream, c.DBMaxBytes = 10, 0 }

func TestEveryResponseReportsTheLoad(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.receiver.Reply(nodetest.Status(503).With("Retry-After", "60"))
		for _, name := range []string{"ada", "bob"} { // leaves two pending webhooks
			s.ended(s.submit(user(name)))
		}
		s.send("POST", "/targets/target.test/pause", nil, nil)
		for _, name := range []string{"bob", "bob", "cy", "cy"} {
			s.submit(user(name))
		}
		newWSStage(t, s.Fleet).open(s.node.URL(), "session_id=s")
		time.Sleep(250 * time.Millisecond)
		for _, route := range []string{"GET /health", "GET /metrics", "GET /unknown", "POST /jobs", "DELETE /ready", "GET /websocket"} {
			method, path, _ := strings.Cut(route, " ")
			if _, h, _ := s.send(method, path, nil, nil); loadOf(h) != "[40] [3] [1]" {
				t.Errorf("%s: fullness, users and sessions are %s", route, loadOf(h))
			}
		}
		s.receiver.Reply(nodetest.Status(200))
		s.send("POST", "/targets/target.test/resume", nil, nil)
	}, backlogOfTen)
}

func TestRelayedResponsesReportTheLoadOfTheCalledNode(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("done").With("X-Aqueduct-Fullness", "99"))
		slow := r.Target("slow.test")
		slow.Reply(nodetest.Text("done").Late(time.Minute))
		r.submitAt(r.nodes[1], r.submission(user(r.tenantOf(r.nodes[1])), to(slow.URL("/"))))
		for _, owner := range r.nodes {
			time.Sleep(time.Second)
			body := fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"GET","url":%q}`, r.tenantOf(owner), r.target.URL("/"))
			if _, h, got := r.send("POST", "/proxy", strings.NewReader(body), nil); got != "done" || !strings.HasPrefix(loadOf(h), "[0]") {
				t.Errorf("through %s: got %q with the load %s", owner.Name, got, loadOf(h))
			}
		}
	}, backlogOfTen)
}

func (c *controlPlane) lastReport() registry.Report {
	pings := c.Pings()
	return pings[len(pings)-1].Report
}

func TestPingsReportLoadAndPlacement(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *stage, c *controlPlane) {
		s.target.Reply(nodetest.Text("done").Late(time.Minute))
		s.submit()
		time.Sleep(registry.DefaultInterval)
		got := c.lastReport()
		want := registry.Report{
			Load:   registry.Load{Fullness: 10, HTTPUsers: 1, HTTPCapacity: max(got.HTTPCapacity, 1), WSCapacity: got.WSCapacity},
			NodeID: "one", Region: "ord", Version: version.String(),
			ReservedFor: "ada", Role: "http", Pools: []string{"eu", "gpu"},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}, backlogOfTen, func(c *node.Config) {
		c.Cluster.Region = "ord"
		c.Registry.ReservedFor, c.Registry.Role, c.Registry.Pools = "ada", "HTTP", "eu, gpu,"
	})
}

func TestNodePingsWhenItIsReleasedAndWhenItIsAssignedAgain(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *stage, c *controlPlane) {
		synctest.Wait()
		if got := c.lastReport().DrainState; got != "active" {
			t.Errorf("the first ping has the drain state %q", got)
		}
		s.Until(10*time.Minute, "unassigned", func() bool { return c.lastReport().DrainState == "unassigned" })
		s.submitViaControlPlane(fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":%q}`, s.target.URL("/")))
		s.Until(10*time.Second, "active", func() bool { return c.lastReport().DrainState == "active" })
		s.Until(10*time.Minute, "released again", func() bool { return c.lastReport().DrainState == "unassigned" })
		if node := c.Assignment("u"); node != "" {
			t.Errorf("the user is still assigned to %s", node)
		}
	}, func(c *node.Config) {
		c.Drain.Enabled, c.Drain.WebhookURL, c.Registry.IntervalSeconds = true, "http://receiver.test/drain", 3600
		c.Pacing.IdleTimeoutSeconds, c.Drain.TimerSeconds = 1, 1 // so that neither the registration nor the assignment expires
	})
}

func TestSocketsThroughTheControlPlane(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *stage, _ *controlPlane) {
		synctest.Wait()
		client, backend := newWSStage(t, s.Fleet).open("http://canalis.test:8080", "session_id=s")
		backend.event("e1")
		client.expect("event e1")
	})
}
