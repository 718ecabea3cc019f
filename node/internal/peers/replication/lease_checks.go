package replication

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// CheckedAt returns when the node last knew which of its jobs were taken over. It has no monotonic reading, because that clock stops
// while a machine is suspended.
func (r *Replicator) CheckedAt() time.Time { return time.UnixMilli(r.lease.checkedAt.Load()) }

// Refresh renews the lease now, so that Status is up to date. It reports whether that has succeeded.
func (r *Replicator) Refresh(ctx context.Context) bool {
	return (r.state().reachable() || r.shared == nil) && r.renew(ctx) == nil
}

// StaleAfter returns the age from which a lease suggests that its node is gone.
func (r *Replicator) StaleAfter() time.Duration {
	return time.Duration(r.staleAfter()) * time.Millisecond
}

// WasTaken reports whether a job was taken over, and was busy when the node tried to drop it.
func (r *Replicator) WasTaken(id job.ID) bool {
	busy := r.lease.undropped.Load()
	return busy != nil && (*busy)[id]
}

// MayHaveCopy reports whether another node could take over a job.
func (r *Replicator) MayHaveCopy(ctx context.Context, id job.ID) bool {
	s, err := r.cfg.Local.Get(ctx, id)
	if err != nil || !isCopied(s.Job) {
		return false
	}
	acceptedSinceLoss := s.Job.Moves == 0 && !r.state().reachable() && s.Job.CreatedAt > r.lease.lostAt.Load()
	return !acceptedSinceLoss && !r.acceptedWithoutCopy(ctx, id)
}

// Comparing reports whether the store may be older than the copies, as after a restore from a backup, and may still
// have jobs that have ended since.
func (r *Replicator) Comparing() bool {
	return r.state().reachable() && r.resync.comparedAt.Load() > r.lease.checkedAt.Load()
}

// Interval returns the time between two renewals.
func (r *Replicator) Interval() time.Duration { return r.interval() }
