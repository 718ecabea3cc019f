package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/duplicates"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// addDuplicateCheck makes a cluster member ask its peers about its recovered jobs before it runs them.
func (n *Node) addDuplicateCheck(p *parts) error {
	if p.cluster == nil {
		return nil
	}
	p.duplicates = duplicates.New(duplicates.Config{
		SelfID: n.cfg.memberID(), Store: p.store, Peers: p.cluster, NonHolders: p.keys.NonHolders, Reaches: p.reach.Reaches,
		Suspend: p.jobs.SetSuspended, Finish: p.finishWaiting, CancelLocal: p.canceller.Cancel, Logger: n.deps.Logger,
	})
	p.jobRunner.Worker.Duplicates = p.duplicates
	p.register(feature{
		name: "duplicate check", routes: p.duplicates.Routes(), run: p.duplicates.Run,
		configure: func(c *api.Config) { c.Cancel = p.duplicates.Cancel },
	})
	return nil
}

// finishWaiting ends a job without an attempt. It does nothing if the job is running, changing state or being handed off.
func (p *parts) finishWaiting(ctx context.Context, id job.ID, end job.End) error {
	if !p.scheduler.TryLock(id) {
		return nil
	}
	defer p.scheduler.Unlock(id)
	s, err := p.store.Get(ctx, id)
	if err != nil || s.State.Phase().Ended() || s.State.Open() || !p.holds.Enter(id) {
		return err
	}
	defer p.holds.Free(id)
	_, err = p.scheduler.Remove(s, func() error {
		return p.completion.End(p.attempts, worker.Final{Job: s.Job, From: s.State, End: end, Unconfirmed: true})
	})
	return err
}
