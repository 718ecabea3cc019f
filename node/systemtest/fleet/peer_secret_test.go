package fleet_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// restarted stops a node and starts it with other secrets.
func restarted(r *fixture.Cluster, n *nodetest.Node, secrets ...string) {
	r.T.Helper()
	n.KeepsWork = true
	if n.Running() {
		n.Stop()
	}
	n.Configure(func(c *node.Config) { c.Cluster.PeerSecret = secrets })
	n.Start()
}

func ready(r *fixture.Cluster, n *nodetest.Node) bool { return n.Client().Ready(r.T.Context()) == nil }

// readyNodes waits for the cluster to settle and returns the names of the ready nodes.
func readyNodes(r *fixture.Cluster) (names string) {
	<-time.After(20 * time.Second)
	for _, n := range r.Nodes {
		if ready(r, n) {
			names += n.Name + " "
		}
	}
	return names
}

const (
	shared = "a secret of the peers" // the test cluster's secret
	wrong  = "a secret of its own"
)

// A node with a different secret is a member, but the others reject its signatures. It accepts no jobs, reports why, and does not
// keep others from accepting them. One peer that accepts its signature is enough for it to serve.
func TestNodeWithAnotherSecretAcceptsNoJobs(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		odd, others := r.Nodes[2], r.Nodes[:2]
		restarted(r, odd, wrong)
		for range 200 {
			for _, n := range others {
				if !ready(r, n) {
					t.Fatalf("%s is not ready", n.Name)
				}
			}
			if ready(r, odd) {
				t.Fatal("the node that all peers reject is ready")
			}
			<-time.After(50 * time.Millisecond)
		}
		const jobs = 40
		for i := range jobs {
			body := fmt.Sprintf(`{"user_id":"user-%d","idempotent_key":"k","method":"POST","url":%q,"webhook_url":%q}`,
				i, r.Target.URL("/"), r.Receiver.URL("/"))
			r.Node = odd
			status, h, answer := r.Send(http.MethodPost, "/jobs", strings.NewReader(body), nil)
			if status != 503 || h.Get("Retry-After") == "" || !strings.Contains(answer, "AQUIFER_PEER_SECRET") {
				t.Errorf("response: %d %s", status, answer)
			}
			r.Node = others[i%2]
			if status, answer := r.Ask(http.MethodPost, "/jobs", body); status != 201 {
				t.Errorf("another one: %d %s", status, answer)
			}
		}
		r.Node = odd
		if status, answer := r.Ask(http.MethodGet, "/ready", ""); status != 503 || !strings.Contains(answer, "AQUIFER_PEER_SECRET") {
			t.Errorf("ready: %d %s", status, answer)
		}
		if _, answer := r.Ask(http.MethodGet, "/health", ""); !strings.Contains(answer, `"unsettled":"all reachable peers reject`) {
			t.Errorf("health: %s", answer)
		}
		r.Idle()
		if n := r.Calls(); n != jobs {
			t.Errorf("%d calls for %d jobs", n, jobs)
		}
		restarted(r, others[0], shared, wrong)
		r.Until(time.Minute, "all are ready", func() bool { return ready(r, odd) && ready(r, others[0]) && ready(r, others[1]) })
		<-time.After(time.Minute)
		if w, e := fixture.Logged(odd, "node is not accepting work"), fixture.Logged(odd, "node is accepting work again"); w != 1 || e != 1 {
			t.Errorf("logged %d times, and %d times that it is over", w, e)
		}
	})
}

// A node with the wrong secret that starts first serves until another node rejects its signature.
func TestNodeWithAnotherSecretStartsFirst(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			n.Stop()
		}
		restarted(r, r.Nodes[0], wrong)
		r.Until(time.Minute, "it is alone", func() bool { return ready(r, r.Nodes[0]) })
		r.Nodes[1].Start()
		r.Nodes[2].Start()
		if names := readyNodes(r); names != "node-1 node-2 " {
			t.Errorf("ready are %s", names)
		}
	})
}

// Of two nodes that reject each other, the one that was there first keeps serving. If they start together or meet later, exactly
// one does.
func TestTwoNodesWithDifferentSecrets(t *testing.T) {
	fixture.RunWithEachProvider(t, 2, func(t *testing.T, r *fixture.Cluster) {
		for i, n := range r.Nodes {
			restarted(r, n, wrong)
			stays := r.Nodes[1-i]
			if names := readyNodes(r); names != stays.Name+" " {
				t.Errorf("%s has another secret, and ready are %s", n.Name, names)
			}
			before := r.Calls()
			for j := range 10 {
				sub := r.Submission(fixture.User(fmt.Sprint("user-", j)))
				if got, err := n.Client().Submit(t.Context(), sub); err == nil {
					t.Errorf("%s takes %s", n.Name, got.JobID)
				}
				if _, err := stays.Client().Submit(t.Context(), sub); err != nil {
					t.Errorf("%s takes no job: %v", stays.Name, err)
				}
			}
			r.Idle()
			if calls := r.Calls() - before; calls != 10 {
				t.Errorf("%d calls for 10 jobs", calls)
			}
			restarted(r, n, shared)
			if names := readyNodes(r); names != "node-0 node-1 " {
				t.Errorf("ready again are %s", names)
			}
		}
		r.Nodes[0].Stop()
		restarted(r, r.Nodes[1], wrong)
		r.Nodes[0].Start()
		if names := readyNodes(r); len(strings.Fields(names)) != 1 {
			t.Errorf("ready are %s", names)
		}
		r.Net.Cut(r.Nodes[0].Machine, r.Nodes[1].Machine)
		<-time.After(time.Minute)
		if names := readyNodes(r); names != "node-0 node-1 " {
			t.Errorf("cut off from each other, ready are %s", names)
		}
		r.Net.Heal(r.Nodes[0].Machine, r.Nodes[1].Machine)
		<-time.After(time.Minute)
		if names := readyNodes(r); len(strings.Fields(names)) != 1 {
			t.Errorf("back together, ready are %s", names)
		}
	})
}

// Two halves of a cluster with different secrets both keep serving, because each node has a peer that accepts its signature.
func TestTwoHalvesWithDifferentSecrets(t *testing.T) {
	fixture.RunWithEachProvider(t, 4, func(t *testing.T, r *fixture.Cluster) {
		restarted(r, r.Nodes[2], shared, wrong)
		restarted(r, r.Nodes[3], wrong)
		restarted(r, r.Nodes[2], wrong)
		if names := readyNodes(r); names != "node-0 node-1 node-2 node-3 " {
			t.Errorf("ready are %s", names)
		}
	})
}

// A node that accepts the others' signatures but whose own they reject gets no jobs in a handoff.
func TestNodeWithAnotherSecretGetsNoHandoff(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		leaving, next, odd := r.Nodes[0], r.Nodes[1], r.Nodes[2]
		restarted(r, odd, wrong, shared)
		if names := readyNodes(r); names != "node-0 node-1 " {
			t.Fatalf("ready are %s", names)
		}
		r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			switch by := q.Header.Get("X-Aqueduct-Node-Id"); by {
			case leaving.Name:
				return nodetest.Status(503).With("Retry-After", "600")
			case odd.Name:
				t.Errorf("%s has a job", by)
			}
			return nodetest.Text("done")
		})
		for i := range 40 {
			r.SubmitAt(leaving, r.Submission(fixture.User(fmt.Sprint("user-", i))))
		}
		waiting := leaving.Gauge("aquifer_queue_backlog")
		leaving.KeepsWork = true // its gauges still count the jobs that it handed off
		leaving.Stop()
		next.WaitIdle()
		if n := next.Gauge("aquifer_handoff_jobs_total"); n != waiting || n == 0 {
			t.Errorf("of %v jobs the other one has got %v", waiting, n)
		}
		leaving.Start()
		r.Idle()
	})
}

// A rejected node probes its peers every second. The probes do not flood their logs.
func TestNodeWithAnotherSecretDoesNotFloodLogs(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		restarted(r, r.Nodes[1], wrong)
		<-time.After(time.Hour)
		if n := fixture.Logged(r.Nodes[0], "peer request rejected"); n == 0 || n > 61 {
			t.Errorf("%d lines in an hour", n)
		}
		if fixture.Logged(r.Nodes[0], "claims="+r.Nodes[1].Name) == 0 {
			t.Error("no log line has the member ID")
		}
	})
}
