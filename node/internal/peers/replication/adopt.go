package replication

import (
	"context"
	"errors"
	"time"
)

// claimWait is how long the peer of a handoff has to claim its copies after an outage, before the giver deletes them.
const claimWait = 10 * time.Second

// errNoRoom means that the node cannot adopt jobs now, for example because it does not know its cluster yet.
var errNoRoom = errors.New("the node accepts no adopted jobs at present")

// SetUnreadable records the number of unreadable copies in a node's inbox, and logs a change.
func (r *Replicator) SetUnreadable(node string, n int, example error) {
	if n == 0 {
		r.unreadable.Delete(node)
	} else if old, _ := r.unreadable.Swap(node, n); old != n {
		r.cfg.Logger.Error("copies are unreadable and stay where they are", "node", node, "copies", n, "error", example)
	}
}

// hasReadable reports whether an inbox of the given size is worth reading.
func (r *Replicator) hasReadable(node string, size int) bool {
	if size == 0 {
		r.unreadable.Delete(node)
		return false
	}
	known, _ := r.unreadable.Load(node)
	return known != size
}

// adoptInbox stores and queues the jobs in the node's inbox.
func (r *Replicator) adoptInbox(ctx context.Context) error {
	if !r.hasReadable(r.cfg.NodeID, r.lease.view.Load().Inbox) {
		return nil
	}
	if s := &r.resync; r.shared == nil && (s.due.Load() || s.checking.Load()) {
		return nil // the pass takes the stored jobs out of the inbox, and needs only their states for that
	}
	if err := r.restore(ctx); err != nil {
		return err
	}
	before, began := r.adopted.Load(), time.Now()
	silent := make(map[string]bool)
	err := r.place.Inbox(ctx, func(page []Copy) error { return r.adoptPage(ctx, page, silent) })
	if n := r.adopted.Load() - before; n > 0 {
		r.cfg.Logger.Info("adopted jobs from their copies", "jobs", n, "took", time.Since(began).String())
	}
	if err == nil && r.shared == nil {
		r.Hurry() // the node counts as restoring until a renewal shows an empty inbox
	}
	return err
}

func (r *Replicator) restore(ctx context.Context) error {
	if r.node.Restore == nil {
		return nil
	}
	return r.node.Restore(ctx)
}

// adoptPage stores the copies of the inbox that the local store lacks, and then writes those that it has, which takes
// them out of the inbox. It discards the copies of jobs that have left the store.
func (r *Replicator) adoptPage(ctx context.Context, page []Copy, silent map[string]bool) error {
	a := adoption{Replicator: r, silent: silent}
	if err := a.run(ctx, page); err != nil {
		return err
	}
	for peer, work := range a.atPeers {
		if r.shared == nil {
			for _, h := range work {
				a.gone = append(a.gone, Write{Op: OpDiscard, ID: h.Job.ID})
			}
		} else if err := r.passOn(ctx, peer, work); err != nil {
			return err
		}
	}
	return errors.Join(r.discard(ctx, a.gone), r.update(ctx, a.stored))
}

// AdoptFor stores the copies of a dead node that no running node has, and returns how many had work left. It calls mark
// with those before it stores them. mark must put them on that node's taken list, and raise their versions. After
// AdoptFor, the copies may be deleted. silent collects the peers that do not respond, and so delay only one call.
func (r *Replicator) AdoptFor(ctx context.Context, page []Copy, silent map[string]bool, mark func([]Copy) error) (int, error) {
	a := adoption{Replicator: r, silent: silent, mark: mark}
	if err := a.run(ctx, page); err != nil {
		return 0, err
	}
	r.Changed(ctx, a.stored)
	return a.adoptedWork, r.cfg.Local.Sync(ctx)
}

// discard deletes the copies of jobs that have left the store, once no peer is expected to claim them.
func (r *Replicator) discard(ctx context.Context, writes []Write) error {
	v := r.lease.view.Load()
	if len(writes) == 0 || len(v.renewedAt) > 1 && v.Now-v.since < claimWait.Milliseconds() {
		return nil
	}
	return r.exclusively(ctx, func() error { _, err := r.sendUpdates(ctx, writes); return err })
}
