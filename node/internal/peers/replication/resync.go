package replication

import (
	"context"
	"errors"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// resync is the state of the pass that compares all jobs with their copies.
type resync struct {
	// due asks for a pass as soon as Valkey is reachable, and overflowed for one as soon as Valkey accepts new copies.
	due, overflowed atomic.Bool
	// historyDue extends that pass to the finished jobs. passing is set during any part of a pass.
	historyDue, passing atomic.Bool
	// comparedAt is when a pass has shown which jobs of an older store have ended since, in Unix ms.
	comparedAt atomic.Int64
	wake       chan struct{} // capacity 1; signals a renewal
	// checking is set while a pass is at the jobs with work left, and checked counts those that it has sent.
	checking atomic.Bool
	checked  atomic.Int64
}

// request asks for a pass over all jobs.
func (s *resync) request() {
	s.historyDue.Store(true)
	s.due.Store(true)
}

// resyncLoop makes the passes that are due, and copies the jobs that have no copy, until ctx ends. If started is set, Start has
// made the first part of a pass.
func (r *Replicator) resyncLoop(ctx context.Context, started bool) {
	s := &r.resync
	for chans.Await(ctx, s.wake) {
		var err error
		if state := r.state(); state.reachable() && s.due.Load() || state.takesCopies() && s.overflowed.Load() {
			err, started = r.copyUnfinished(ctx), true
		}
		if started && err == nil {
			err = r.copyFinished(ctx)
		}
		started = false
		s.passing.Store(false)
		if err == nil && r.state().takesCopies() {
			err = r.copyMissing(ctx)
		}
		r.logFailure(ctx, err)
	}
}

// copyUnfinished is the first part of a pass. It updates the copies of all jobs with work left.
func (r *Replicator) copyUnfinished(ctx context.Context) error {
	s := &r.resync
	s.checking.Store(true)
	defer s.checking.Store(false)
	defer s.checked.Store(0)
	s.passing.Store(true)
	s.due.Store(false)
	if s.overflowed.Swap(false) {
		s.historyDue.Store(true)
	}
	uncompared := s.comparedAt.Load() == math.MaxInt64
	err := r.updateAll(ctx, r.cfg.Local.Left(ctx), &s.checked)
	if err != nil {
		s.due.Store(true)
	} else if uncompared {
		s.comparedAt.Store(time.Now().UnixMilli())
	}
	return err
}

// copyFinished is the second part of a pass. It updates the copies of the jobs without work left.
func (r *Replicator) copyFinished(ctx context.Context) error {
	if !r.resync.historyDue.Swap(false) {
		return nil
	}
	err := r.deleteStrays(ctx)
	if err == nil && r.codec.history {
		err = r.copyHistory(ctx)
	} else if err == nil {
		err = r.copyValkeyHistory(ctx)
	}
	if err != nil {
		r.resync.request()
		return err
	}
	r.cfg.Logger.Info("checked the copies of all jobs")
	return nil
}

// updateAll updates the copies of jobs in batches, and adds the size of each batch to sent.
func (r *Replicator) updateAll(ctx context.Context, ids iter.Seq2[job.ID, error], sent *atomic.Int64) error {
	batch := make([]job.ID, 0, batchJobs)
	for id, err := range ids {
		if err != nil {
			return err
		}
		if batch = append(batch, id); len(batch) == batchJobs {
			if err := r.refresh(ctx, batch); err != nil {
				return err
			}
			sent.Add(batchJobs)
			batch = batch[:0]
		}
	}
	return r.refresh(ctx, batch)
}

// deleteStrays deletes the held copies whose jobs have left the local store, such as those that expired during an outage.
func (r *Replicator) deleteStrays(ctx context.Context) error {
	for page, err := range r.place.Held(ctx) {
		var strays []job.ID
		for _, id := range page {
			if _, err := r.cfg.Local.Get(ctx, id); errors.Is(err, store.ErrNotFound) {
				strays = append(strays, id)
			}
		}
		if err = errors.Join(err, r.update(ctx, strays)); err != nil {
			return err
		}
	}
	return nil
}
