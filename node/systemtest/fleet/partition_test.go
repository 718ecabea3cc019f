package fleet_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// waitForMembers waits until every running node sees the given number of members.
func waitForMembers(r *fixture.Cluster, members int) {
	r.T.Helper()
	for _, n := range r.Nodes {
		if !n.Running() {
			continue
		}
		r.Until(2*time.Minute, fmt.Sprint(n.Name, " sees ", members), func() bool {
			h, err := n.Client().Health(r.T.Context())
			return err == nil && h.Cluster != nil && h.Cluster.Members == members
		})
	}
}

// One node is partitioned from the others and then rejoins. Both sides accept jobs meanwhile, every accepted job finishes, and
// afterwards each tenant has one owner again.
func TestClusterSurvivesAPartition(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		var ids []string
		add := func(round, users int) {
			for i := range users {
				ids = append(ids, r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.Labelled(fmt.Sprintf("user-%d-%d", round, i%12), i))))
			}
		}
		add(0, 24)
		r.Cut(r.Nodes[2], true)
		add(1, 24)
		<-time.After(20 * time.Second)
		add(2, 24)
		r.Cut(r.Nodes[2], false)
		waitForMembers(r, 3)
		<-time.After(time.Minute) // until no node is skipped as unreachable
		add(3, 36)
		r.Idle()
		for tenant, by := range r.Owners() {
			if len(by) != 1 && strings.HasPrefix(tenant, "user-3") {
				t.Errorf("afterwards the jobs of %s were done by %v", tenant, by)
			}
		}
		for _, n := range r.Nodes {
			r.Node = n
			for _, id := range ids {
				if j := r.Get(id); j.Status != job.Completed {
					t.Errorf("%s says that job %s went %q", n.Name, id, fixture.Story(j))
				}
			}
		}
	})
}

// A second node with a duplicate ID stays out of the cluster and names the existing one. It joins once that node is gone.
func TestNodeWithADuplicateIDStaysOut(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		first := r.Nodes[1]
		second := r.NewNode("second", fixture.Takes(100, 10))
		r.Enroll(second, first.Name)
		second.Start()
		<-time.After(time.Minute)
		if err := second.Client().Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "http://node-1.test") {
			t.Errorf("it says %v", err)
		}
		if _, err := second.Client().Submit(t.Context(), r.Submission()); err == nil {
			t.Error("it takes a job")
		}
		for i := range 30 {
			fixture.WantStory(t, settledAt(r, r.Nodes[i%3], r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.User(fmt.Sprint("user-", i))))), "completed 200: 200; delivered after 1")
		}
		first.Kill(nodetest.ProcessDeath)
		r.Until(time.Minute, "it comes in", func() bool { return second.Client().Ready(t.Context()) == nil })
		waitForMembers(r, 3)
		second.Stop()
		first.Start()
	})
}

// All nodes crash and restart at new addresses, while they also still look for each other at the old ones.
func TestClusterRestartsAtNewAddresses(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").Late(10 * time.Second))
		var ids []string
		for i := range 30 {
			ids = append(ids, r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.User(fmt.Sprint("user-", i)))))
		}
		for _, n := range r.Nodes {
			n.Kill(nodetest.ProcessDeath)
		}
		join := []string{r.Nodes[0].Machine.Addr().String(), "20.0.9.1"}
		for i, n := range r.Nodes {
			n.Machine = r.Net.MachineAt(n.Machine.Name(), fmt.Sprint("20.0.9.", i+1))
			n.Configure(func(c *node.Config) {
				c.Cluster.GossipAdvertise, c.Cluster.Join = n.Machine.Addr().String()+":7946", join
			})
		}
		for _, n := range r.Nodes {
			n.Start()
		}
		waitForMembers(r, 3)
		r.Idle()
		for _, id := range ids {
			if j := settledAt(r, r.Nodes[0], id); j.Status != job.Completed {
				t.Errorf("job %s went %q", id, fixture.Story(j))
			}
		}
	})
}
