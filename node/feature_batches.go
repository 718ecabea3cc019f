package node

import (
	"context"
	"io"

	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/batches/space"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addBatches registers the service that runs batches. It exists on every node, because a peer may hand off a batch.
func (n *Node) addBatches(p *parts) {
	c := batches.Config{
		Records: batches.Records{Store: p.store, Delayer: p.delayer, Delayed: p.delayed},
		IDs:     job.IDs{Tag: n.cfg.nodeTag(), Rand: n.deps.Rand},
		Memory:  p.gate, MemoryBytes: p.gate.Available(), // nothing is reserved yet
		Routes: n.via.Load(), Admit: p.gate.Admit, Cancel: p.canceller.CancelWaiting, Forecast: p.jobs.Forecast, Logger: n.deps.Logger,
		Space: func() space.Readings { return n.batchSpace(p) }, Path: n.cfg.DBPath, Suspend: p.jobs.SetSuspended,
	}
	c.Records.Importer, _ = p.local.(handoff.Importer)
	c.Records.Deleter, _ = p.local.(store.Deleter)
	if p.replicator != nil {
		c.Records.Changed, c.Records.Copy = p.replicator.Changed, p.replicator.Get
	}
	if p.cluster != nil {
		c.Peers, c.ClaimRoute = p.cluster, p.cluster.ClaimForBatch
	}
	if p.failover != nil {
		c.Leaving = p.failover.PausesBatches
	}
	c.Withdraw, c.Revoked = p.canceller.DiscardWaiting, p.revocations.EndsBatch
	p.batches = batches.New(c)
	f := feature{
		name: "batches", start: p.batches.Start, run: p.batches.Run,
		drain: func(context.Context) func() { p.batches.Stop(); return nil },
	}
	if p.cluster != nil {
		f.routes = []mux.Route{{Pattern: "POST " + batches.Path, Access: mux.Peer, Handler: p.batches}}
	}
	p.register(f)
}

// batchSpace returns the room that the node has for batch data.
func (n *Node) batchSpace(p *parts) space.Readings {
	view := p.gate.View()
	r := space.Readings{Node: n.cfg.NodeID, Store: space.Gauge{Used: view.DBBytes, Limit: view.DBMaxBytes}, Full: storeFull(p.local)}
	if free, volume, err := n.diskSpace(); err == nil {
		r.Free, r.Volume = free, volume
	}
	if p.replicator != nil {
		r.Valkey.Used, r.Valkey.Limit = p.replicator.Memory()
	}
	return r
}

// The service submits jobs, so it is built after the parts that call the following methods.

// delayedUserJobs returns the number of delayed jobs without the headers of running batches, which are stored as such.
func (p *parts) delayedUserJobs() int {
	delayed := p.delayedJobs()
	if delayed == 0 { // also while the node is being assembled
		return 0
	}
	return max(delayed-p.batches.Running(), 0)
}

func (p *parts) jobJoined(j *job.Job) {
	if p.cluster != nil {
		p.cluster.ClaimRoute(j.Request.Route)
	}
	p.batches.Joined(j)
	if p.isOrdered(j) {
		p.order.Changed(j)
	}
}

func (p *parts) jobFinished(s job.Snapshot) {
	if s.Job.Request.BatchLine != nil {
		p.batches.Finished(s)
	}
	if p.isOrdered(s.Job) {
		p.order.Finished(s.Job)
	}
}

func (p *parts) reserveResult(ctx context.Context, j *job.Job) (release func(), ok bool) {
	return p.batches.ReserveResult(ctx, j)
}

func (p *parts) storeRest(ctx context.Context, j *job.Job, rest io.Reader) (string, int64, error) {
	return p.batches.StoreRest(ctx, j, rest)
}
