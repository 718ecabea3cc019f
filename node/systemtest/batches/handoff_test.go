package batches_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// stopWithoutCopies starts a batch of 30 lines and stops its node, which hands off the batch and ends before it has copied its
// finished jobs. Ten of them have finished during the shutdown, so that the batch has not counted them.
func stopWithoutCopies(t *testing.T, scene func(t *testing.T, r *fixture.Cluster, stopped *nodetest.Node, id string)) {
	t.Helper()
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(5200 * time.Millisecond)) // between two looks of the next driver
		leaving, staying := r.Nodes[0], r.Nodes[1]                  // the first node owns the tenant
		c := r.KeyHolder()
		r.Node = staying
		leaving.Stop()
		file := c.File(fixture.NumberedLines(30)) // the input must outlive the owner
		leaving.Start()
		time.Sleep(time.Minute)
		id := c.Create(file).ID
		time.Sleep(time.Second)
		r.Net.Tap(func(sent nodetest.Traffic) {
			if bytes.Contains(sent.Data, []byte(handoff.FinishedPath)) {
				leaving.Kill(nodetest.ProcessDeath)
			}
		})
		leaving.Leave()
		r.Until(time.Minute, "the node has stopped", func() bool { return !leaving.Running() })
		r.Net.Tap(nil)
		time.Sleep(2 * time.Minute)
		if b := c.Batch(id); b.RequestCounts.Completed != 20 || !strings.Contains(b.Aquifer.Waiting, "node that has stopped") {
			t.Errorf("while the node is away, the batch has %+v and %+v", b.RequestCounts, b.Aquifer)
		}
		scene(t, r, leaving, id)
	}, fixture.LocalBatches, fixture.WithoutCopies)
}

func TestBatchWaitsForTheLinesThatAStoppedNodeHasKept(t *testing.T) {
	stopWithoutCopies(t, func(_ *testing.T, r *fixture.Cluster, stopped *nodetest.Node, id string) {
		stopped.Start()
		r.KeyHolder().WantEchoes(id, 30)
		r.WantTargetRequests(30)
	})
}

func TestBatchRepeatsTheLinesOfANodeThatNeverReturns(t *testing.T) {
	stopWithoutCopies(t, func(_ *testing.T, r *fixture.Cluster, _ *nodetest.Node, id string) {
		time.Sleep(9 * time.Minute)
		r.KeyHolder().WantEchoes(id, 30)
		r.WantTargetRequests(40)
	})
}
