package fleet_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A node that crashed during a handoff resends its in-doubt jobs to a peer that accepts none. That peer still owns its tenants, so
// a repeated key sent through the first node finds the peer's job.
func TestPeerThatRejectsAHandoffStaysAnOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		asking, owner := r.Nodes[0], r.Nodes[1]
		owned := r.Submission(fixture.User(r.TenantOf(owner)))
		ids := held(r)
		id := r.SubmitAt(owner, owned)
		r.Net.Tap(func(s nodetest.Traffic) {
			if s.To == owner.Machine.Name() && strings.Contains(string(s.Data), " /internal/handoff ") {
				asking.Kill(nodetest.ProcessDeath)
			}
		})
		asking.Leave()
		r.Until(time.Minute, "the giver is dead", func() bool { return !asking.Running() })
		r.Net.Tap(nil)

		owner.Kill(nodetest.ProcessDeath)
		owner.Configure(func(c *node.Config) { c.DBMaxBytes = 1 })
		owner.Start()
		asking.Start()
		for i := range 60 {
			got := r.SubmitAt(asking, owned)
			if got != id {
				t.Fatalf("after %d s the key of job %s became job %s", i, id, got)
			}
			<-time.After(time.Second)
		}
		if n := owner.Gauge("aquifer_handoff_jobs_total"); n == 0 {
			t.Error("the owner was asked for nothing")
		}
		owner.Kill(nodetest.ProcessDeath)
		owner.Configure(func(c *node.Config) { c.DBMaxBytes = node.Auto })
		owner.Start()
		runOnce(r, append(ids, id))
	})
}

// The last node of a cluster has no peer to hand jobs to, so it finishes the due jobs itself.
func TestLastNodeFinishesItsDueJobs(t *testing.T) {
	for name, size := range map[string]int{"the last one": 2, "the only one": 1} {
		t.Run(name, func(t *testing.T) {
			fixture.RunCluster(t, "gossip", size, func(t *testing.T, r *fixture.Cluster) {
				r.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
				for _, n := range r.Nodes[1:] {
					n.Stop()
				}
				var ids []string
				for i := range 5 {
					ids = append(ids, r.SubmitAt(r.Node, r.Submission(fixture.User(fmt.Sprint("user-", i)))))
				}
				if took := r.Node.Stop(); took < 10*time.Second || took > 15*time.Second {
					t.Errorf("stopping took %v, want the time of five calls after another", took)
				}
				r.Node.Start()
				for _, id := range ids {
					fixture.WantStory(t, r.Get(id), "completed 200: 200; delivered after 1")
				}
				if n := r.Calls(); n != len(ids) {
					t.Errorf("%d calls for %d jobs", n, len(ids))
				}
			}, fixture.Takes(100, 1))
		})
	}
}
