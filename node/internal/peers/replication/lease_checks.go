package replication

import (
	"context"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// CheckedAt returns when the node last knew which of its jobs were taken over. It has no monotonic reading, because that clock stops
// while a machine is suspended.
func (r *Replicator) CheckedAt() time.Time { return time.UnixMilli(r.lease.checkedAt.Load()) }

// Refresh renews the lease now, so that Status is up to date. It reports whether that has succeeded.
func (r *Replicator) Refresh(ctx context.Context) bool {
	return r.state().reachable() && r.renew(ctx) == nil
}

// Lapsed reports whether a node has stopped renewing its lease.
func (r *Replicator) Lapsed(node string) bool { return !r.live(r.lease.view.Load(), node) }

// StaleAfter returns the age from which a lease suggests that its node is gone.
func (r *Replicator) StaleAfter() time.Duration {
	return time.Duration(r.staleAfter()) * time.Millisecond
}

// Contact identifies the node's unbroken contact with Valkey, during which Valkey has lost no data. It is 0 without contact.
func (r *Replicator) Contact() int64 {
	if !r.state().reachable() {
		return 0
	}
	return r.lease.view.Load().since
}

// WasTaken reports whether a job was taken over, and was busy when the node tried to drop it.
func (r *Replicator) WasTaken(id job.ID) bool {
	busy := r.lease.undropped.Load()
	return busy != nil && (*busy)[id]
}

// MayHaveCopy reports whether another node could take over a job.
func (r *Replicator) MayHaveCopy(ctx context.Context, id job.ID) bool {
	s, err := r.cfg.Local.Get(ctx, id)
	return err == nil && isCopied(s.Job) && !r.acceptedWithoutCopy(ctx, id)
}

// MayHoldWork reports whether Valkey may have an unfinished copy in this node's name.
func (r *Replicator) MayHoldWork(ctx context.Context) bool {
	if !r.state().reachable() {
		return true
	}
	n, err := call(ctx, r.link, func(ctx context.Context, c valkey.Client) (int64, error) {
		return c.Do(ctx, c.B().Zcount().Key(r.prefix+"held:"+r.cfg.NodeID).Min("0").Max("0").Build()).AsInt64()
	})
	return n > 0 || err != nil
}

// leftRegion reports whether another region has taken a job.
func (r *Replicator) leftRegion(ctx context.Context, id job.ID) (bool, error) {
	if r.cfg.Region == "" {
		return false, nil
	}
	left, err := r.count(ctx, r.scripts.left, id.String())
	return left == 1, err
}
