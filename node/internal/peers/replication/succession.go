package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// A process that finds its node's lease in use asks for it. The holder sees that at its next renewal, starts nothing more, copies
// its last changes and releases the lease. The new process then adopts exactly the jobs that are left.
//
// A holder whose jobs lack copies keeps the lease. The new process then starts as it would without
// Valkey, and gets the lease when the holder stops.

const (
	// SettleTime is how long a superseded node waits for its attempts in flight, before it calls Flush. Neither process is ready
	// meanwhile, and the new one repeats an attempt that takes longer.
	SettleTime = 3 * time.Second
	// successionWait is how long a new process waits for the lease before it starts without it.
	successionWait = time.Second + SettleTime + 2*callTimeout
	// startTries is how often Start tries to take the lease while Valkey times out. The first connection may be slow, and a start
	// without Valkey can run jobs twice.
	startTries = 3
	// holderWait is how long Start waits for a holder, which may be starting too.
	holderWait = 250 * time.Millisecond
)

var (
	errCannotYield = errors.New("another process has started with this node's ID, but this one keeps running, because some of its jobs have no copy")
)

// acquire takes the lease. It waits until a running holder has released the lease, or has stopped renewing it.
func (r *Replicator) acquire(ctx context.Context) error {
	if r.shared == nil {
		limited, cancel := context.WithTimeout(ctx, holderWait)
		defer cancel()
		return r.renew(limited)
	}
	began := time.Now()
	for timeouts := 0; ; {
		err := r.renew(ctx)
		switch {
		case errors.Is(err, context.DeadlineExceeded) && timeouts+1 < startTries:
			timeouts++
		case errors.Is(err, ErrOtherCluster) && time.Since(began) > 4*r.interval(): // the holder has renewed its lease meanwhile
			return err
		case !errors.Is(err, ErrOtherCluster) && !errors.Is(err, ErrInUse), time.Since(began) > successionWait:
			return err
		case !ctxtime.Sleep(ctx, r.interval()/10):
			return ctx.Err()
		}
	}
}

// supersede records that another process has, or has asked for, the node's lease. That is final, because this store goes out of
// date once the other process runs the jobs.
func (r *Replicator) supersede() {
	if r.superseded.Err() == nil {
		r.cfg.Logger.Error("another process has started with this node's ID and takes its jobs; this one starts nothing more and can be stopped",
			"node_id", r.cfg.NodeID)
	}
	r.markSuperseded()
}

// Superseded returns a context that ends when another process has started with the node's ID. The node must then stop its queues,
// wait for at most SettleTime, and call Flush.
func (r *Replicator) Superseded() context.Context { return r.superseded }

// Ready returns a fault once the node is superseded.
func (r *Replicator) Ready() error {
	if r.superseded.Err() == nil {
		return nil
	}
	return fault.New(fault.Draining, "the node is superseded: another process has started with the ID %q", r.cfg.NodeID)
}

// Flush sends the changes that are still waiting and releases the lease, until deadline. Call it when no job can change any more.
// A second call does nothing.
func (r *Replicator) Flush(deadline time.Time) {
	r.flush.Do(func() {
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		defer cancel()
		r.inserter.await(ctx)
		err := errors.Join(r.copyChanged(ctx), r.copyMissing(ctx))
		if r.lease.ended.Load() {
			err = r.bequeath(ctx)
		}
		failed := err != nil && r.state() != noHolder
		if failed || r.withoutCopy() > 0 {
			r.cfg.Logger.Warn("stopping with changes that have no copy", "jobs_without_copy", r.withoutCopy(), "error", err)
		}
		r.logFailure(ctx, errors.Join(r.checkpoint(ctx), r.release(ctx)))
	})
}

// bequeath puts the jobs that have no copy into the inbox of the process that has taken the lease. They were accepted while this
// process could not reach Valkey.
func (r *Replicator) bequeath(ctx context.Context) (err error) {
	for ids := range slices.Chunk(r.updater.missingJobs(), batchJobs) {
		var writes []Write
		for _, id := range ids {
			w, unreadable := r.read(ctx, OpPut, id)
			err = errors.Join(err, unreadable)
			if w.Op == OpPut {
				writes = append(writes, w)
			}
		}
		for len(writes) > 0 {
			batch := writes[:takeBatch(writes)]
			writes = writes[len(batch):]
			outcomes, _, failed := r.sendWithLease(ctx, &writer{name: bequest}, batch)
			err = errors.Join(err, failed)
			for i, outcome := range outcomes {
				if outcome == OutcomeOK {
					r.updater.copied(batch[i].ID)
				}
			}
		}
	}
	return err
}

// release ends the renewals, and lets the next process take the lease at once.
func (r *Replicator) release(ctx context.Context) error {
	l := &r.lease
	if !r.state().reachable() {
		l.ended.Store(true)
		return nil
	}
	l.sem <- struct{}{}
	defer func() { <-l.sem }()
	last := r.describeLease()
	l.ended.Store(true)
	l.state.Store(int32(released))
	return r.place.Release(ctx, last)
}
