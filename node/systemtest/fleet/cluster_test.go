package fleet_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// settledAt waits until node n reports the job and its webhook as finished, and returns the job.
func settledAt(r *fixture.Cluster, n *nodetest.Node, id string) client.Job {
	r.T.Helper()
	r.Node = n
	return r.Settled(id)
}

// Whichever node receives them, a tenant's jobs run on one node. Every node can look up every job.
func TestClusterActsAsOneService(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		var ids []string
		for i := range 60 {
			ids = append(ids, r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.Labelled(fmt.Sprint("user-", i%12), i))))
		}
		r.Idle()
		busy := map[string]bool{}
		for tenant, by := range r.Owners() {
			if len(by) != 1 {
				t.Errorf("the jobs of %s were done by %v", tenant, by)
			}
			for name := range by {
				busy[name] = true
			}
		}
		if len(busy) != 3 {
			t.Errorf("only %v had work", busy)
		}
		for i, id := range ids {
			r.Node = r.Nodes[(i+1)%3]
			fixture.WantStory(t, r.Get(id), "completed 200: 200; delivered after 1")
		}
		if _, err := r.Node.Client().Get(t.Context(), strings.Repeat("0", 32)); err == nil {
			t.Error("a job that nobody has is shown")
		}
	})
}

// A node logs its member ID.
func TestNodeLogsItsMemberID(t *testing.T) {
	fixture.RunWithEachProvider(t, 2, func(t *testing.T, r *fixture.Cluster) {
		want := fmt.Sprintf("node_id=node-1 cluster=%s member=node-1 member_address=http://node-1.test", strings.TrimPrefix(t.Name(), "TestNodeLogsItsMemberID/"))
		if log := strings.Join(r.Nodes[1].Log(), "\n"); !strings.Contains(log, want) {
			t.Errorf("no %q in\n%s", want, log)
		}
	})
}

// A key that is submitted to all nodes at once creates one job.
func TestKeyIsDeduplicatedAcrossACluster(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		sub := r.Submission(fixture.User("everywhere"))
		seen := make(chan string, 30)
		for i := range 30 {
			go func() { seen <- r.SubmitAt(r.Nodes[i%3], sub) }()
		}
		ids := map[string]bool{}
		for range 30 {
			ids[<-seen] = true
		}
		r.Idle()
		if len(ids) != 1 || r.Calls() != 1 {
			t.Errorf("%d jobs, %d calls", len(ids), r.Calls())
		}
	})
}

// A client can stream a job's events through any node.
func TestStreamThroughAnotherNode(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").Late(5 * time.Second))
		id := r.SubmitAt(r.Nodes[0], r.Submission())
		for _, n := range r.Nodes {
			var last string
			for e, err := range n.Client().Watch(t.Context(), id, "") {
				if err != nil {
					t.Fatalf("through %s: %v", n.Name, err)
				}
				last = e.Name
			}
			if last != "completed" {
				t.Errorf("through %s the last event is %q", n.Name, last)
			}
		}
		r.Idle()
	})
}

// When a node crashes, the others take its tenants' new jobs. It finishes its own jobs when it returns.
func TestClusterSurvivesANodeCrash(t *testing.T) {
	for _, by := range fixture.Deaths() {
		t.Run(by.String(), func(t *testing.T) {
			fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
				r.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
				var ids []string
				add := func(n *nodetest.Node) {
					for i := range 20 {
						ids = append(ids, r.SubmitAt(n, r.Submission(fixture.User(fmt.Sprint("user-", i)))))
					}
				}
				add(r.Nodes[0])
				r.Nodes[1].Kill(by)
				add(r.Nodes[0])
				add(r.Nodes[2])
				<-time.After(10 * time.Second)
				r.Nodes[1].Start()
				r.Node = r.Nodes[2]
				for _, id := range ids {
					r.Until(10*time.Minute, "job "+id+" is done", func() bool {
						j, err := r.Nodes[2].Client().Get(t.Context(), id)
						return err == nil && j.Status == job.Completed
					})
				}
				r.Idle()
			})
		})
	}
}

// Nodes restart one after another while the others receive jobs. No submission is rejected and no job is lost.
func TestRollingRestartLosesNoJob(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		ids := roll(r, func(*node.Config) {})
		r.Idle()
		for _, id := range ids {
			fixture.WantStory(t, r.Get(id), "completed 200: 200; delivered after 1")
		}
		if n := r.Calls(); n != len(ids) {
			t.Errorf("%d calls for %d jobs", n, len(ids))
		}
	})
}

// roll restarts three nodes in turn with a changed configuration, while the others must accept new jobs. It returns the job IDs.
func roll(r *fixture.Cluster, change func(*node.Config)) (ids []string) {
	r.T.Helper()
	for round, leaving := range r.Nodes {
		done := make(chan []string)
		go func() {
			var mine []string
			for i := range 100 {
				n := r.Nodes[(round+1+i%2)%3]
				got, err := n.Client().Submit(r.T.Context(), r.Submission(fixture.User(fmt.Sprint("user-", i%15))))
				if err != nil {
					r.T.Errorf("%s refuses while %s is away: %v", n.Name, leaving.Name, err)
					continue
				}
				mine = append(mine, got.JobID)
				// Avoid the moment when the port closes. A request that is cut off then may have been received, and gets 504.
				<-time.After(37 * time.Millisecond)
			}
			done <- mine
		}()
		<-time.After(500 * time.Millisecond)
		leaving.Stop()
		leaving.Configure(change)
		leaving.Start()
		ids = append(ids, <-done...)
		r.Until(time.Minute, leaving.Name+" is back", func() bool { return leaving.Client().Ready(r.T.Context()) == nil })
	}
	return ids
}

// The peer secret can be introduced and rotated node by node. No request fails, and no node rejects another's signature.
func TestPeerSecretRotation(t *testing.T) {
	const before, after = "the secret before", "the secret after this"
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			n.KeepsWork = true // its queues still count the jobs that it handed off
		}
		var ids []string
		for _, secrets := range [][]string{nil, {before}, {before, after}, {after, before}, {after}} {
			ids = append(ids, roll(r, func(c *node.Config) { c.Cluster.PeerSecret = secrets })...)
			for _, n := range r.Nodes {
				if refused := n.Gauge("aquifer_peer_refused_total"); refused != 0 {
					t.Errorf("with the secrets %q, %s has refused %v requests of others", secrets, n.Name, refused)
				}
			}
		}
		r.Idle()
		for _, id := range ids {
			fixture.WantStory(t, r.Get(id), "completed 200: 200; delivered after 1")
		}
		if n := r.Calls(); n != len(ids) {
			t.Errorf("%d calls for %d jobs", n, len(ids))
		}
	})
}

// Peer-only parts of a request are not accepted from an unauthenticated client.
func TestClusterTrustsOnlyAuthenticatedPeers(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for i := range 10 {
			body := fmt.Sprintf(`{"user_id":"user-%d","idempotent_key":"k","method":"GET","headers":{"X-Tenant":"user-%d"},"url":%q,"webhook_url":%q}`,
				i, i, r.Target.URL("/"), r.Receiver.URL("/"))
			for _, n := range r.Nodes {
				r.Node = n
				r.HeadersOf(body, map[string]string{"X-Aquifer-Cluster-Forwarded": "true", "Content-Type": "application/json"})
			}
		}
		r.Idle()
		if n := r.Calls(); n != 10 {
			t.Errorf("%d calls for 10 jobs", n)
		}
		if status, answer := r.Ask(http.MethodPost, "/internal/handoff", "work"); status != 403 {
			t.Errorf("work of a stranger: %d %s", status, answer)
		}
		if status, answer := r.Ask(http.MethodGet, "/health", ""); status != 200 || !strings.Contains(answer, `"cluster":{"self":{"id":"node-1"`) {
			t.Errorf("health: %d %s", status, answer)
		}
	})
}

// An unresponsive node delays a client only if it may have accepted the job, and then by 10 s.
func TestUnresponsiveNodeDelaysClientsForABoundedTime(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		first, second := r.Nodes[0], r.Nodes[1]
		tenant := r.TenantOf(second)
		submit := func() (took time.Duration, err error) {
			begin := time.Now()
			_, err = first.Client().Submit(t.Context(), r.Submission(fixture.User(tenant)))
			return time.Since(begin), err
		}
		r.Net.Cut(first.Machine, second.Machine)
		<-time.After(3 * time.Second)
		if took, err := submit(); err != nil || took > time.Second {
			t.Errorf("after 3 s of silence: %v after %s", err, took)
		}
		r.Net.Heal(first.Machine, second.Machine)
		<-time.After(time.Minute) // until the others see that the node is back
		if _, err := submit(); err != nil {
			t.Fatal(err)
		}
		r.Net.Cut(first.Machine, second.Machine)
		if took, err := submit(); err == nil || took < 10*time.Second || took > 11*time.Second {
			t.Errorf("on a connection that is there: %v after %s", err, took)
		}
		r.Net.Heal(first.Machine, second.Machine)
		r.Idle()
	})
}
