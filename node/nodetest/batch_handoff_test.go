package nodetest_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// stopWithoutCopies starts a batch of 30 lines and stops its node, which hands off the batch and ends before it has copied its
// finished jobs. Ten of them have finished during the shutdown, so that the batch has not counted them.
func stopWithoutCopies(t *testing.T, scene func(t *testing.T, r *testCluster, stopped *nodetest.Node, id string)) {
	t.Helper()
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Answer(echoAfter(5200 * time.Millisecond)) // between two looks of the next driver
		leaving, staying := r.nodes[0], r.nodes[1]          // the first node owns the tenant
		c := r.keyHolder()
		r.node = staying
		leaving.Stop()
		file := c.file(numberedLines(30)) // the input must outlive the owner
		leaving.Start()
		time.Sleep(time.Minute)
		id := c.create(file).ID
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
		if b := c.batch(id); b.RequestCounts.Completed != 20 || !strings.Contains(b.Aquifer.Waiting, "node that has stopped") {
			t.Errorf("while the node is away, the batch has %+v and %+v", b.RequestCounts, b.Aquifer)
		}
		scene(t, r, leaving, id)
	}, localBatches)
}

func TestBatchWaitsForTheLinesThatAStoppedNodeHasKept(t *testing.T) {
	stopWithoutCopies(t, func(_ *testing.T, r *testCluster, stopped *nodetest.Node, id string) {
		stopped.Start()
		r.keyHolder().wantEchoes(id, 30)
		r.wantTargetRequests(30)
	})
}

func TestBatchRepeatsTheLinesOfANodeThatNeverReturns(t *testing.T) {
	stopWithoutCopies(t, func(_ *testing.T, r *testCluster, _ *nodetest.Node, id string) {
		time.Sleep(9 * time.Minute)
		r.keyHolder().wantEchoes(id, 30)
		r.wantTargetRequests(40)
	})
}
