package nodetest_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// testCluster is a fixture with several nodes that form one cluster.
type testCluster struct {
	*stage
	provider string
	nodes    []*nodetest.Node
}

// runCluster runs a test on a cluster of the given size.
func runCluster(t *testing.T, provider string, size int, scene func(t *testing.T, r *testCluster), edit ...func(*node.Config)) {
	t.Helper()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		r := &testCluster{
			stage: &stage{Fleet: f, t: t, target: f.Target("target.test"), receiver: f.Receiver("receiver.test")}, provider: provider,
		}
		for i := range size {
			r.nodes = append(r.nodes, f.NewNode(fmt.Sprint("node-", i), append([]func(*node.Config){takes(100, 10), synced}, edit...)...))
		}
		for _, n := range r.nodes {
			r.enroll(n, n.Name)
			n.Start()
		}
		r.node = r.nodes[0]
		for _, n := range r.nodes {
			f.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
		}
		scene(t, r)
	})
}

// enroll configures a node as the cluster member with the given ID.
func (r *testCluster) enroll(n *nodetest.Node, id string) {
	gossip := func(n *nodetest.Node) string { return n.Machine.Addr().String() + ":7946" }
	n.Configure(func(c *node.Config) {
		own := &c.Cluster
		own.Enabled, own.Provider, own.SelfID, own.SelfAddr = true, r.provider, id, n.URL()
		own.PeerSecret = []string{"a secret of the peers"}
		own.GossipAdvertise, own.Join = gossip(n), nil
		for _, seed := range r.nodes[:min(2, len(r.nodes))] { // two seeds, so that a restarted seed can find the other
			own.Join = append(own.Join, gossip(seed))
		}
		for _, m := range r.nodes {
			own.Members = append(own.Members, m.Name+"="+m.URL())
		}
	})
}

func providers(t *testing.T, size int, scene func(t *testing.T, r *testCluster)) {
	t.Helper()
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) { runCluster(t, provider, size, scene) })
	}
}

// named returns the node on the given machine.
func (r *testCluster) named(machine string) *nodetest.Node {
	r.t.Helper()
	for _, n := range r.nodes {
		if n.Machine.Name() == machine {
			return n
		}
	}
	r.t.Fatal("no node is at " + machine)
	return nil
}

// settledAt waits until node n reports the job and its webhook as finished, and returns the job.
func (r *testCluster) settledAt(n *nodetest.Node, id string) client.Job {
	r.t.Helper()
	r.node = n
	return r.settled(id)
}

// submitAt submits a job to node n and retries until it is accepted, as a careful client does.
func (r *testCluster) submitAt(n *nodetest.Node, sub client.Submission) string {
	r.t.Helper()
	for range 60 {
		ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
		got, err := n.Client().Submit(ctx, sub)
		cancel()
		if err == nil {
			return got.JobID
		}
		<-time.After(time.Second)
	}
	r.t.Fatalf("%s takes no job", n.Name)
	return ""
}

// idle waits until no running node has work.
func (r *testCluster) idle() {
	r.t.Helper()
	for _, n := range r.nodes {
		if n.Running() {
			n.WaitIdle()
		}
	}
}

// owners returns, for each user, the nodes that sent requests to the target.
func (r *testCluster) owners() map[string]map[string]int {
	all := map[string]map[string]int{}
	for _, q := range r.target.Requests() {
		tenant, from := q.Header.Get("X-Tenant"), q.Header.Get("X-Aqueduct-Node-Id")
		if all[tenant] == nil {
			all[tenant] = map[string]int{}
		}
		all[tenant][from]++
	}
	return all
}

// Whichever node receives them, a tenant's jobs run on one node. Every node can look up every job.
func TestClusterActsAsOneService(t *testing.T) {
	providers(t, 3, func(t *testing.T, r *testCluster) {
		var ids []string
		for i := range 60 {
			ids = append(ids, r.submitAt(r.nodes[i%3], r.submission(labelled(fmt.Sprint("user-", i%12), i))))
		}
		r.idle()
		busy := map[string]bool{}
		for tenant, by := range r.owners() {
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
			r.node = r.nodes[(i+1)%3]
			wantStory(t, r.get(id), "completed 200: 200; delivered after 1")
		}
		if _, err := r.node.Client().Get(t.Context(), strings.Repeat("0", 32)); err == nil {
			t.Error("a job that nobody has is shown")
		}
	})
}

// A node logs its member ID.
func TestNodeLogsItsMemberID(t *testing.T) {
	providers(t, 2, func(t *testing.T, r *testCluster) {
		want := fmt.Sprintf("node_id=node-1 cluster=%s member=node-1 member_address=http://node-1.test", strings.TrimPrefix(t.Name(), "TestNodeLogsItsMemberID/"))
		if log := strings.Join(r.nodes[1].Log(), "\n"); !strings.Contains(log, want) {
			t.Errorf("no %q in\n%s", want, log)
		}
	})
}

// A key that is submitted to all nodes at once creates one job.
func TestKeyIsDeduplicatedAcrossACluster(t *testing.T) {
	providers(t, 3, func(t *testing.T, r *testCluster) {
		sub := r.submission(user("everywhere"))
		seen := make(chan string, 30)
		for i := range 30 {
			go func() { seen <- r.submitAt(r.nodes[i%3], sub) }()
		}
		ids := map[string]bool{}
		for range 30 {
			ids[<-seen] = true
		}
		r.idle()
		if len(ids) != 1 || r.calls() != 1 {
			t.Errorf("%d jobs, %d calls", len(ids), r.calls())
		}
	})
}

// A client can stream a job's events through any node.
func TestStreamThroughAnotherNode(t *testing.T) {
	providers(t, 3, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("done").Late(5 * time.Second))
		id := r.submitAt(r.nodes[0], r.submission())
		for _, n := range r.nodes {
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
		r.idle()
	})
}

// When a node crashes, the others take its tenants' new jobs. It finishes its own jobs when it returns.
func TestClusterSurvivesANodeCrash(t *testing.T) {
	for _, by := range deaths() {
		t.Run(by.String(), func(t *testing.T) {
			providers(t, 3, func(t *testing.T, r *testCluster) {
				r.target.Reply(nodetest.Text("done").Late(3 * time.Second))
				var ids []string
				add := func(n *nodetest.Node) {
					for i := range 20 {
						ids = append(ids, r.submitAt(n, r.submission(user(fmt.Sprint("user-", i)))))
					}
				}
				add(r.nodes[0])
				r.nodes[1].Kill(by)
				add(r.nodes[0])
				add(r.nodes[2])
				<-time.After(10 * time.Second)
				r.nodes[1].Start()
				r.node = r.nodes[2]
				for _, id := range ids {
					r.Until(10*time.Minute, "job "+id+" is done", func() bool {
						j, err := r.nodes[2].Client().Get(t.Context(), id)
						return err == nil && j.Status == job.Completed
					})
				}
				r.idle()
			})
		})
	}
}

// Nodes restart one after another while the others receive jobs. No submission is rejected and no job is lost.
func TestRollingRestartLosesNoJob(t *testing.T) {
	providers(t, 3, func(t *testing.T, r *testCluster) {
		ids := r.roll(func(*node.Config) {})
		r.idle()
		for _, id := range ids {
			wantStory(t, r.get(id), "completed 200: 200; delivered after 1")
		}
		if n := r.calls(); n != len(ids) {
			t.Errorf("%d calls for %d jobs", n, len(ids))
		}
	})
}

// roll restarts three nodes in turn with a changed configuration, while the others must accept new jobs. It returns the job IDs.
func (r *testCluster) roll(change func(*node.Config)) (ids []string) {
	r.t.Helper()
	for round, leaving := range r.nodes {
		done := make(chan []string)
		go func() {
			var mine []string
			for i := range 100 {
				n := r.nodes[(round+1+i%2)%3]
				got, err := n.Client().Submit(r.t.Context(), r.submission(user(fmt.Sprint("user-", i%15))))
				if err != nil {
					r.t.Errorf("%s refuses while %s is away: %v", n.Name, leaving.Name, err)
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
		r.Until(time.Minute, leaving.Name+" is back", func() bool { return leaving.Client().Ready(r.t.Context()) == nil })
	}
	return ids
}

// The peer secret can be introduced and rotated node by node. No request fails, and no node rejects another's signature.
func TestPeerSecretRotation(t *testing.T) {
	const before, after = "the secret before", "the secret after this"
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		for _, n := range r.nodes {
			n.KeepsWork = true // its queues still count the jobs that it handed off
		}
		var ids []string
		for _, secrets := range [][]string{nil, {before}, {before, after}, {after, before}, {after}} {
			ids = append(ids, r.roll(func(c *node.Config) { c.Cluster.PeerSecret = secrets })...)
			for _, n := range r.nodes {
				if refused := n.Gauge("aquifer_peer_refused_total"); refused != 0 {
					t.Errorf("with the secrets %q, %s has refused %v requests of others", secrets, n.Name, refused)
				}
			}
		}
		r.idle()
		for _, id := range ids {
			wantStory(t, r.get(id), "completed 200: 200; delivered after 1")
		}
		if n := r.calls(); n != len(ids) {
			t.Errorf("%d calls for %d jobs", n, len(ids))
		}
	})
}

// Peer-only parts of a request are not accepted from an unauthenticated client.
func TestClusterTrustsOnlyAuthenticatedPeers(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		for i := range 10 {
			body := fmt.Sprintf(`{"user_id":"user-%d","idempotent_key":"k","method":"GET","headers":{"X-Tenant":"user-%d"},"url":%q,"webhook_url":%q}`,
				i, i, r.target.URL("/"), r.receiver.URL("/"))
			for _, n := range r.nodes {
				r.node = n
				r.headersOf(body, map[string]string{"X-Aquifer-Cluster-Forwarded": "true", "Content-Type": "application/json"})
			}
		}
		r.idle()
		if n := r.calls(); n != 10 {
			t.Errorf("%d calls for 10 jobs", n)
		}
		if status, answer := r.ask(http.MethodPost, "/internal/handoff", "work"); status != 403 {
			t.Errorf("work of a stranger: %d %s", status, answer)
		}
		if status, answer := r.ask(http.MethodGet, "/health", ""); status != 200 || !strings.Contains(answer, `"cluster":{"self":{"id":"node-1"`) {
			t.Errorf("health: %d %s", status, answer)
		}
	})
}

// An unresponsive node delays a client only if it may have accepted the job, and then by 10 s.
func TestUnresponsiveNodeDelaysClientsForABoundedTime(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		first, second := r.nodes[0], r.nodes[1]
		tenant := r.tenantOf(second)
		submit := func() (took time.Duration, err error) {
			begin := time.Now()
			_, err = first.Client().Submit(t.Context(), r.submission(user(tenant)))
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
		r.idle()
	})
}

// tenantOf returns a user whose jobs node n owns.
func (r *testCluster) tenantOf(n *nodetest.Node) string {
	r.t.Helper()
	for i := range 100 {
		name := fmt.Sprint("user-", i)
		if o, err := n.Client().Owner(r.t.Context(), name); err == nil && o.Local {
			return name
		}
	}
	r.t.Fatal("no tenant of " + n.Name)
	return ""
}
