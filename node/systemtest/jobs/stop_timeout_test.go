package jobs_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// bounded sets the node's shutdown timeout in seconds.
func bounded(seconds int) func(*node.Config) {
	return func(c *node.Config) { c.ShutdownTimeoutSeconds = seconds }
}

// late returns the steps of the node's last shutdown that timed out.
func late(n *nodetest.Node) (steps []string) {
	for _, line := range n.Log() {
		if _, step, found := strings.Cut(line, "not stopped in time step="); found {
			steps = append(steps, step)
		}
	}
	return steps
}

// A client that does not read its response delays a shutdown for a while and is then disconnected. The server closes before the
// store. The result is recorded, and the next process sends its webhook.
func TestStopWithAHangingClient(t *testing.T) {
	for _, seconds := range []int{1, 4, 30} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text(strings.Repeat("x", 3<<20)))
			c := dial(s, s.Node, fixture.CallOf(s.Submission()))
			defer c.hangUp()
			<-time.After(100 * time.Millisecond)
			s.Node.KeepsWork = true
			if took := s.Node.Stop(); took > time.Duration(seconds)*time.Second {
				t.Errorf("stopping took %v of %d s", took, seconds)
			}
			if got := late(s.Node); slices.ContainsFunc(got, func(step string) bool { return step != "requests" }) {
				t.Errorf("of %d s, not in time: %q", seconds, got)
			}
			s.Node.KeepsWork = false
			s.Node.Start()
			s.Node.WaitIdle()
			fixture.WantStory(t, s.Get(onlyJob(s).JobID), "completed 200: 200; delivered after 1")
			if n := s.Calls(); n != 1 {
				t.Errorf("%d calls", n)
			}
		}, bounded(seconds), func(c *node.Config) { c.MemoryLimitMB = 0 })
	}
}

// At the deadline, attempts in flight are canceled even though the handoff still hangs. All shutdown steps end in time, and a
// response that arrived just before is recorded and not requested again.
func TestStopWithAHangingHandoff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		leaving, taker := r.Nodes[0], r.Nodes[1]
		r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			if q.Header.Get("X-N") == "0" {
				return nodetest.Text("done").Late(24900 * time.Millisecond)
			}
			return nodetest.Hang()
		})
		answered := r.SubmitAt(leaving, r.Submission(fixture.Labelled(tenant, 0)))
		hanging := r.SubmitAt(leaving, r.Submission(fixture.Labelled(tenant, 1)))
		r.Until(time.Minute, "both are open", func() bool { return r.Calls() == 2 })
		r.SubmitAt(leaving, r.Submission(fixture.Labelled(tenant, 2)))
		r.Net.Cut(leaving.Machine, taker.Machine)
		start := time.Now()
		leaving.KeepsWork = true
		leaving.Leave()
		if took := leaving.Left(start); took > 30*time.Second {
			t.Errorf("stopping took %v", took)
		}
		if got := late(leaving); slices.ContainsFunc(got, func(step string) bool { return step != "open attempts" }) {
			t.Errorf("not in time: %q", got)
		}
		r.Net.Heal(leaving.Machine, taker.Machine)
		r.Target.Reply(nodetest.Text("done"))
		leaving.Start()
		r.Node = leaving
		fixture.WantStory(t, r.Settled(answered), "completed 200: 200; delivered after 1")
		fixture.WantStory(t, r.Settled(hanging), "completed 200: crashed_worker 200; delivered after 1")
	}, fixture.Takes(100, 2), bounded(30))
}
