package lifecycle

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

// leaveTime is how long a superseded node waits for its cluster to confirm that it has left.
const leaveTime = 2 * time.Second

// Retire stops the work of a node that another process has superseded, and returns when ctx ends. The node only serves its port
// until then: if it exited, its supervisor would restart it, and it would supersede the other process in turn.
func (n *Node) Retire(ctx context.Context) {
	n.stopQueues()
	n.Draining.Store(true)
	settling, cancel := context.WithTimeout(context.Background(), replication.SettleTime)
	defer cancel()
	n.drainFeatures(settling)()
	n.yield(settling)
	chans.Await(ctx, chans.Go(func() { _ = n.queues.Wait() }))
	n.Hub.CloseAll()
	<-ctx.Done()
}

// yield passes the jobs to the process that has superseded this one. The queues must be stopped. It first waits for the attempts in
// flight until ctx ends, so that the other process does not repeat them, and leaves the cluster, which would refuse that process.
func (n *Node) yield(ctx context.Context) {
	chans.Await(ctx, chans.Go(func() {
		_ = n.queues.Wait() // the shutdown reports the error
		n.Completion.Wait()
	}))
	n.stopBackground()
	leaving, cancel := context.WithTimeout(context.Background(), leaveTime)
	defer cancel()
	chans.Await(leaving, chans.Go(n.Membership.Wait))
	n.Replicator.Flush(time.Now().Add(MaxPhaseTime))
}
