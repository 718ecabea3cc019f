package fleet_test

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
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(503).With("Retry-After", "60"))
		for _, name := range []string{"ada", "bob"} { // leaves two pending webhooks
			s.Ended(s.Submit(fixture.User(name)))
		}
		s.Send("POST", "/targets/target.test/pause", nil, nil)
		for _, name := range []string{"bob", "bob", "cy", "cy"} {
			s.Submit(fixture.User(name))
		}
		fixture.NewWSStage(t, s.Fleet).Open(s.Node.URL(), "session_id=s")
		time.Sleep(250 * time.Millisecond)
		for _, route := range []string{"GET /health", "GET /metrics", "GET /unknown", "POST /jobs", "DELETE /ready", "GET /websocket"} {
			method, path, _ := strings.Cut(route, " ")
			if _, h, _ := s.Send(method, path, nil, nil); loadOf(h) != "[40] [3] [1]" {
				t.Errorf("%s: fullness, users and sessions are %s", route, loadOf(h))
			}
		}
		s.Receiver.Reply(nodetest.Status(200))
		s.Send("POST", "/targets/target.test/resume", nil, nil)
	}, backlogOfTen)
}

func TestRelayedResponsesReportTheLoadOfTheCalledNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").With("X-Aqueduct-Fullness", "99"))
		slow := r.Fleet.Target("slow.test")
		slow.Reply(nodetest.Text("done").Late(time.Minute))
		r.SubmitAt(r.Nodes[1], r.Submission(fixture.User(r.TenantOf(r.Nodes[1])), fixture.To(slow.URL("/"))))
		for _, owner := range r.Nodes {
			time.Sleep(time.Second)
			body := fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"GET","url":%q}`, r.TenantOf(owner), r.Target.URL("/"))
			if _, h, got := r.Send("POST", "/proxy", strings.NewReader(body), nil); got != "done" || !strings.HasPrefix(loadOf(h), "[0]") {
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
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		s.Target.Reply(nodetest.Text("done").Late(time.Minute))
		s.Submit()
		time.Sleep(registry.DefaultInterval)
		got := c.lastReport()
		want := registry.Report{
			Fullness: 10, HTTPUsers: 1, HTTPCapacity: max(got.HTTPCapacity, 1), WSCapacity: got.WSCapacity,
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
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		synctest.Wait()
		if got := c.lastReport().DrainState; got != "active" {
			t.Errorf("the first ping has the drain state %q", got)
		}
		s.Until(10*time.Minute, "unassigned", func() bool { return c.lastReport().DrainState == "unassigned" })
		submitViaControlPlane(s, fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":%q}`, s.Target.URL("/")))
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
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, _ *controlPlane) {
		synctest.Wait()
		client, backend := fixture.NewWSStage(t, s.Fleet).Open("http://canalis.test:8080", "session_id=s")
		backend.Event("e1")
		client.Expect("event e1")
	})
}
