package node

import (
	"context"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/duplicates"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/rebalance"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addHandoff registers the handoff of work between cluster members. The shutdown starts it.
func (w *peerWiring) addHandoff() (err error) {
	if !w.cfg.handsOff() {
		return nil
	}
	rebalancer := w.addRebalancing()
	w.handoff, err = w.cluster.NewHandoff(membership.HandoffConfig{
		Store: w.storage.store, Queues: w.lines(), Holds: w.jobs.holds, Mover: w.mover, Scheduler: w.jobs.scheduler,
		Backlog: w.jobs.backlog, Admit: w.storage.gate.Admit, Rebalance: rebalancer.Run,
		Finished: &w.finished, LeaveKeys: w.keys.Leave,
		Announce: func(ctx context.Context, jobs []store.Handed) {
			rebalancer.Arrived()
			w.keys.Announce(ctx, jobs)
		},
	})
	if err != nil {
		return err
	}
	w.register(feature{Name: "handoff", Routes: w.handoff.Routes(), Run: w.handoff.Resume, Drain: w.handoff.AnnounceKeys})
	w.addReach()
	w.addFinishedJobs(func() bool {
		return rebalancer.Enabled() && (w.storage.holders == nil || !w.storage.holders.MayHaveTakenJobs())
	})
	return nil
}

// addFinishedJobs registers the return of finished jobs to their owners.
func (w *peerWiring) addFinishedJobs(enabled func() bool) {
	local, ok := w.storage.local.(rebalance.LocalStore)
	if !ok || w.tombstones == nil {
		return
	}
	f := &rebalance.FinishedMover{
		Cluster: w.cluster, Store: w.storage.store, Local: local, Scheduler: w.jobs.scheduler, Enabled: enabled,
		Send: w.handoff.SendFinished, Changed: w.tombstones.Changed, Returned: w.keys.Rescan,
		Tombstones: w.tombstones, Logger: w.deps.Logger,
	}
	f.Importer, _ = w.storage.store.(handoff.Importer) // it has the Import of local
	w.returns = f
	w.handoff.ImportWith(w.tombstones.Guard(f))
	w.register(feature{Name: "finished jobs", Run: f.Run, Routes: f.Routes()})
}

// addTombstones makes the deletion of a job cover its copies at other nodes.
func (w *peerWiring) addTombstones(ctx context.Context) error {
	local, canDelete := w.storage.local.(store.Deleter)
	movesJobs := w.cfg.handsOff() || w.cfg.movesBetweenRegions()
	if !canDelete || !movesJobs || w.storage.pairs == nil {
		return nil
	}
	t := &rebalance.Tombstones{
		Table: w.state, Store: w.storage.store, Local: local, MayBeCopied: w.mayBeCopied,
		Changed: func(context.Context, []job.ID) {},
	}
	if w.storage.replicator != nil {
		t.Changed = w.storage.replicator.Changed
	}
	if err := t.Load(ctx); err != nil {
		return fmt.Errorf("read the tombstones of deleted jobs: %w", err)
	}
	w.tombstones = t
	w.register(feature{
		Name: "tombstones", Run: t.Run,
		Configure: func(c *api.Config) { c.Delete = jobDeleter{t, w.storage, w.jobs}.delete },
	})
	return nil
}

// mayBeCopied is rebalance.Tombstones.MayBeCopied.
func (w *peerWiring) mayBeCopied(created time.Time) bool {
	if w.returns != nil && w.returns.MayHaveCopied(created) {
		return true
	}
	return w.failover != nil && w.failover.MovedWithin(time.Since(created))
}

// addRebalancing registers the return of waiting work to its owners. The handoff runs it.
func (w *peerWiring) addRebalancing() *rebalance.Service {
	s := &rebalance.Service{
		Cluster: w.cluster, Mover: w.mover, Jobs: w.jobs.queue, Webhooks: w.jobs.webhooks, Override: w.limits.policy.Override, Logger: w.deps.Logger,
		Guards:   w.cfg.describeGuards(),
		Room:     w.jobs.admission.Room,
		HasRoute: func(name string) bool { return w.currentRoutes()[name] != nil },
		Enabled: func() bool {
			leaves := w.draining.Load() || w.inDrainedRegion()
			return !leaves && !w.cfg.placedByControlPlane()
		},
	}
	w.register(feature{
		Name: "rebalancing", Routes: peerRoute(rebalance.Path, s),
		Configure: func(c *api.Config) { c.MovesJobs = func() bool { return w.mover.Moving() || w.draining.Load() } },
	})
	return s
}

// addReach registers the checks of the targets to which this node cannot connect.
func (w *peerWiring) addReach() {
	w.transport.reach.Config = reach.Config{
		Egress: w.transport.egress, Peers: w.cluster, Members: w.pool.registry.MemberURLs, Paused: w.limits.policy.Paused, Logger: w.deps.Logger,
		Stalled:   w.transport.egress.Stalled,
		Available: func() bool { return w.handoff.Taker().Room(0) == nil && !w.storage.full() },
	}
	w.register(feature{Name: "reach", Routes: peerRoute(reach.Path, w.transport.reach), Run: w.transport.reach.Run})
}

// addDuplicateCheck makes a cluster member ask its peers about its recovered and ordered jobs before it runs them.
// Without a cluster, the node checks only its own store.
func (w *peerWiring) addDuplicateCheck() {
	c := duplicates.Config{
		SelfID: w.cfg.memberID(), Store: w.storage.store, Peers: duplicates.NoPeers{}, Logger: w.deps.Logger,
		NonHolders: func(job.Key) func(string) bool { return nil },
		Suspend:    w.jobs.queue.SetSuspended, CancelLocal: w.jobs.canceller.Cancel,
		Finish: finishWithPayload(w.storage, w.transport, w.jobs),
	}
	if w.cluster != nil {
		c.Peers = w.cluster
		c.NonHolders = w.keys.NonHolders
		c.Responds = w.keys.Responds
		c.Reaches = w.transport.reach.Reaches
	}
	w.duplicates = duplicates.New(c)
	w.jobs.runner.Worker.Duplicates = w
	f := feature{
		Name: "duplicate check", Run: w.duplicates.Run, Configure: func(c *api.Config) { c.Cancel = w.duplicates.Cancel },
	}
	if w.cluster != nil {
		f.Routes = w.duplicates.Routes()
	}
	w.register(f)
}

// finishWaiting returns a function that ends a job without an attempt. It does nothing if the job is running, changing
// state or being handed off.
func finishWaiting(
	storage *storageParts, transport *transportParts, jobs *jobParts,
) func(context.Context, job.ID, job.End) error {
	finish := finishWithPayload(storage, transport, jobs)
	return func(ctx context.Context, id job.ID, end job.End) error { return finish(ctx, id, end, nil) }
}

// finishWithPayload is finishWaiting for a result whose whole body may be in a payload. A held job sends no webhook with
// a cut result, because its original has sent the whole.
func finishWithPayload(
	storage *storageParts, transport *transportParts, jobs *jobParts,
) func(context.Context, job.ID, job.End, []byte) error {
	return func(ctx context.Context, id job.ID, end job.End, payload []byte) error {
		if payload != nil && storage.resultRoom.Reserve(ctx, len(payload)) {
			defer storage.resultRoom.Release(len(payload))
		} else {
			payload = nil
		}
		if !jobs.scheduler.TryLock(id) {
			return nil
		}
		defer jobs.scheduler.Unlock(id)
		s, err := storage.store.Get(ctx, id)
		if err != nil || s.State.Phase().Ended() || s.State.Open() || !jobs.holds.Enter(id) {
			return err
		}
		defer jobs.holds.Free(id)
		_, err = jobs.scheduler.Remove(s, func() error {
			isCut := end.Result != nil && end.Result.Truncated && payload == nil
			return jobs.completion.End(transport.attempts, worker.Final{
				Job: s.Job, From: s.State, End: end, Payload: payload, Unconfirmed: true, SkipWebhook: isCut && s.Job.OrderHeld,
			})
		})
		return err
	}
}

// passesOn reports whether a cluster member leaves a new job or call to the next-ranked member. It keeps a request whose idempotency
// key it may have, because only this node can respond to that.
func (w *peerWiring) passesOn(ctx context.Context, q *job.Request) bool {
	return (w.cannotStore(q) || w.transport.reach.Declines(ctx, q)) && !w.mayHaveKey(ctx, q)
}

// cannotStore reports whether the node's disk would reject a request, or keep it waiting.
func (w *peerWiring) cannotStore(q *job.Request) bool {
	if q.Web {
		return false
	}
	if storeFull(w.storage.local) || w.storage.gate.CheckDisk() != nil || w.storage.writesLag.Load() {
		return true
	}
	limit := w.cfg.MaxSyncLag().Milliseconds()
	return !q.Attached && limit > 0 && w.storage.gate.View().SyncLagMS >= limit
}

// mayHaveKey reports whether the node has the job of a key, is storing it, or has redirected it to another region.
func (w *peerWiring) mayHaveKey(ctx context.Context, q *job.Request) bool {
	if w.pins != nil {
		if region, err := w.pins.Pinned(ctx, q.Key().Hash()); region != "" || err != nil {
			return true
		}
	}
	return w.keys.MayHave(ctx, q)
}
