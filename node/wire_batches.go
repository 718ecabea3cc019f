package node

import (
	"context"
	"io"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/batchapi"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/batches/space"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// batchParts holds the service that runs batches. It submits jobs, so it is built after the worker that calls these methods.
type batchParts struct{ service *batches.Service }

func (p *batchParts) reserveResult(ctx context.Context, j *job.Job) (release func(), ok bool) {
	return p.service.ReserveResult(ctx, j)
}

func (p *batchParts) storeRest(ctx context.Context, j *job.Job, rest io.Reader) (string, int64, error) {
	return p.service.StoreRest(ctx, j, rest)
}

// delayedUserJobs returns the number of delayed jobs without the headers of running batches, which are stored as such.
func (p *batchParts) delayedUserJobs(jobs *jobParts) int {
	return max(jobs.delayedJobs()-p.service.Running(), 0)
}

type batchWiring struct {
	*env
	*batchParts
	storage *storageParts
	models  *modelParts
	jobs    *jobParts
	peers   *peerParts
}

// build registers the service that runs batches. It exists on every node, because a peer may hand off a batch.
func (w *batchWiring) build(context.Context) error {
	c := batches.Config{
		Records: batches.Records{Store: w.storage.store, Delayer: w.jobs.delayer, Delayed: w.jobs.delayed},
		IDs:     job.IDs{Tag: w.cfg.nodeTag(), Rand: w.deps.Rand},
		Memory:  w.storage.gate, MemoryBytes: w.storage.gate.Available(), // nothing is reserved yet
		Routes: w.via.Load(), Admit: w.storage.gate.Admit, Cancel: w.jobs.canceller.CancelWaiting, Forecast: w.jobs.queue.Forecast, Logger: w.deps.Logger,
		Space: w.batchSpace, Path: w.cfg.DBPath, Suspend: w.jobs.queue.SetSuspended,
	}
	c.Records.Importer, _ = w.storage.local.(handoff.Importer)
	c.Records.Deleter, _ = w.storage.local.(store.Deleter)
	if w.storage.replicator != nil {
		c.Records.Changed, c.Records.Copy = w.storage.replicator.Changed, w.storage.replicator.Get
	}
	if w.peers.cluster != nil {
		c.Peers, c.ClaimRoute = w.peers.cluster, w.peers.cluster.ClaimForBatch
	}
	if w.peers.failover != nil {
		c.Leaving = w.peers.failover.PausesBatches
	}
	c.Withdraw, c.Revoked = w.jobs.canceller.DiscardWaiting, w.models.revocations.EndsBatch
	w.service = batches.New(c)
	f := feature{
		Name: "batches", Start: w.service.Start, Run: w.service.Run,
		Configure: func(c *api.Config) {
			c.Batches = &batchapi.API{Service: w.service, TempDir: w.tempDir(), Memory: w.storage.gate}
		},
		Drain: func(context.Context) func() { w.service.Stop(); return nil },
	}
	if w.peers.cluster != nil {
		f.Routes = peerRoute(batches.Path, w.service)
	}
	w.register(f)
	w.gauge("aquifer_delayed_jobs", "Jobs that wait for their execute_after, their order_key or a group. They are not part of the backlog.",
		func() float64 { return float64(w.delayedUserJobs(w.jobs)) })
	return nil
}

// batchSpace returns the room that the node has for batch data.
func (w *batchWiring) batchSpace() space.Readings {
	view := w.storage.gate.View()
	r := space.Readings{Node: w.cfg.NodeID, Store: space.Gauge{Used: view.DBBytes, Limit: view.DBMaxBytes}, Full: storeFull(w.storage.local)}
	if free, volume, err := w.diskSpace(); err == nil {
		r.Free, r.Volume = free, volume
	}
	if w.storage.valkey != nil {
		r.Valkey.Used, r.Valkey.Limit = w.storage.valkey.Memory()
	}
	return r
}
