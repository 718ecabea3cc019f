package node

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

// retire stops the work of a node that another process has superseded, and returns when ctx ends. The node only serves its port
// until then: if it exited, its supervisor would restart it, and it would supersede the other process in turn.
func (n *Node) retire(ctx context.Context, p *parts, t *tasks) {
	t.stopQueues()
	n.draining.Store(true)
	draining, cancel := context.WithTimeout(context.Background(), cleanupTime)
	defer cancel()
	yielded := async(func() { p.yield(t, time.Now().Add(replication.SettleTime)) })
	p.drainFeatures(draining)()
	<-yielded
	t.stopBackground() // the node leaves its cluster, which the other process cannot join before
	await(ctx, async(func() { _ = t.queues.Wait() }))
	p.hub.CloseAll()
	<-ctx.Done()
}

// yield passes the jobs to the process that has superseded this one. The queues must be stopped. It first waits for the attempts in
// flight, at most until deadline, so that the other process does not repeat them.
func (p *parts) yield(t *tasks, deadline time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), replication.SettleTime))
	defer cancel()
	await(ctx, async(func() {
		_ = t.queues.Wait() // the shutdown reports the error
		p.completion.Wait()
	}))
	p.replicator.Flush(time.Now().Add(maxPhaseTime))
}
