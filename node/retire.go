package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

// leaveTime is how long a superseded node waits for its cluster to confirm that it has left.
const leaveTime = 2 * time.Second

// retire stops the work of a node that another process has superseded, and returns when ctx ends. The node only serves its port
// until then: if it exited, its supervisor would restart it, and it would supersede the other process in turn.
func (n *Node) retire(ctx context.Context, p *parts, t *tasks) {
	t.stopQueues()
	n.draining.Store(true)
	settling, cancel := context.WithTimeout(context.Background(), replication.SettleTime)
	defer cancel()
	p.drainFeatures(settling)()
	p.yield(settling, t)
	await(ctx, async(func() { _ = t.queues.Wait() }))
	p.hub.CloseAll()
	<-ctx.Done()
}

// yield passes the jobs to the process that has superseded this one. The queues must be stopped. It first waits for the attempts in
// flight until ctx ends, so that the other process does not repeat them, and leaves the cluster, which would refuse that process.
func (p *parts) yield(ctx context.Context, t *tasks) {
	await(ctx, async(func() {
		_ = t.queues.Wait() // the shutdown reports the error
		p.completion.Wait()
	}))
	t.stopBackground()
	leaving, cancel := context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	await(leaving, async(p.membership.Wait))
	p.replicator.Flush(time.Now().Add(maxPhaseTime))
}
