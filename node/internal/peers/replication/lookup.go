package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Get returns a job from its copy, or store.ErrNotFound. Other errors are faults.
func (r *Replicator) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	c, err := r.group.Get(ctx, id, false)
	if c.KeptKey != nil {
		err = store.ErrNotFound
	}
	return c.Snapshot(), err
}

// Orphan returns a job from its copy if no running node has the job: its node is gone, or has yet to adopt it.
func (r *Replicator) Orphan(ctx context.Context, id job.ID) (job.Snapshot, bool) {
	c, err := r.group.Get(ctx, id, true)
	return c.Snapshot(), err == nil && c.KeptKey == nil
}

// NeverCopied returns the part of a former node's work that has no copy and has not been taken from that node.
func (r *Replicator) NeverCopied(ctx context.Context, node string, work []store.Handed) (rest []store.Handed, _ error) {
	copied, err := r.group.WereCopied(ctx, node, idsOf(work))
	if err != nil {
		return nil, err
	}
	for i, h := range work {
		if !copied[i] {
			rest = append(rest, h)
		}
	}
	return rest, nil
}

// longestLookup is how long a lookup is assumed to need, at most, to ask all nodes for a job. Nothing enforces it.
const longestLookup = 30 * time.Second

// CheckAbsent returns a fault unless the copies confirm that a job which no node has found does not exist. A copy counts even if its holder
// is running, because that node may have adopted the job since it was asked, and may have finished it too. A job that ended before the
// lookup began would have been found, so its node has deleted it.
func (r *Replicator) CheckAbsent(ctx context.Context, id job.ID) error {
	switch s, err := r.Get(ctx, id); {
	case errors.Is(err, store.ErrNotFound):
		return nil
	case err != nil, s.State.Phase().Ended() && time.Since(time.UnixMilli(s.State.EndedAt)) > longestLookup:
		return err
	}
	return &fault.Error{Kind: fault.Unavailable, Detail: "job " + id.String() + " has a copy, but no node has returned it", RetryAfter: time.Second}
}

// Unrestored returns the node's ID while it may have jobs to restore from their copies, and otherwise "".
func (r *Replicator) Unrestored() string {
	v := r.lease.view.Load()
	newDisk := len(r.checkpoints.processes()) <= 1 // after any other restart, the inbox has the jobs of the store
	unread := newDisk && v.Inbox > r.unreadableCopies()
	if r.Restoring() && (v.Now == 0 || unread) {
		return r.cfg.NodeID
	}
	return ""
}

// CopyUnreadable returns the fault of a lookup that could not read a copy. err may be nil.
func CopyUnreadable(err error) error {
	return &fault.Error{Kind: fault.Unavailable, Detail: "the job's copy cannot be read now", RetryAfter: time.Second, Err: err}
}

// Confirm returns a fault unless a job has a copy.
func (r *Replicator) Confirm(_ context.Context, id job.ID) error {
	c := &newCopy{Op: OpCheck, ID: id}
	if r.state().reachable() {
		r.inserter.enqueue(c) // concurrent callers share a round trip
	}
	if c.await(); !c.replicated {
		return r.notReplicated(r.refusals.waits(id))
	}
	return nil
}

// ConfirmCancelled returns a fault while an older copy could run a cancelled job after the loss of this node's disk.
func (r *Replicator) ConfirmCancelled(ctx context.Context, j *job.Job) error {
	if !isCopied(j) {
		return nil
	}
	r.markChanged(j.ID) // the worker may not have done so yet
	confirmed := r.ConfirmOutcomes(ctx, []job.ID{j.ID})
	if mayBeTaken := r.lease.view.Load().Taken > 0 || r.lease.overruled.Load(); confirmed && mayBeTaken && r.MayHaveCopy(ctx, j.ID) {
		left, err := r.place.Left(ctx, j.ID)
		confirmed = !left && err == nil
	}
	if confirmed && (r.shared == nil || r.shared.hasRegions()) {
		// deleteIfElsewhere may have run since the cancellation. It deletes the job before the entry in the taken list, so this check
		// must come last.
		_, err := r.cfg.Local.Get(ctx, j.ID)
		confirmed = err == nil
	}
	if confirmed {
		return nil
	}
	return &fault.Error{Kind: fault.Unavailable, Detail: apiwire.CancellationNotCopied, RetryAfter: time.Second}
}

// LostSince reports whether this process has seen Valkey lose data after a time in Unix ms. TakenOver then proves nothing about a node
// that has not run since.
func (r *Replicator) LostSince(at int64) bool { return r.lease.view.Load().completeAt > at }

// ConfirmOutcomes copies the outcomes of jobs that have ended, and reports whether no older copy can run any of them again.
func (r *Replicator) ConfirmOutcomes(ctx context.Context, ended []job.ID) bool {
	err := r.copyChanged(ctx) // concurrent callers share its round trip
	if err == nil && r.resync.due.Load() {
		err = r.update(ctx, ended) // markChanged may have skipped them
	}
	if state := r.state(); state == noHolder || (err == nil && state != replicasBehind) {
		return true
	}
	return !slices.ContainsFunc(ended, func(id job.ID) bool { return !r.acceptedWithoutCopy(ctx, id) })
}

func (r *Replicator) acceptedWithoutCopy(ctx context.Context, id job.ID) bool {
	s, err := r.cfg.Local.Get(ctx, id)
	acceptedHere := err == nil && s.Job.Moves == 0
	r.updater.mu.Lock()
	defer r.updater.mu.Unlock()
	_, missing := r.updater.missing[id]
	return acceptedHere && missing
}

// Restoring is Place.Restoring.
func (r *Replicator) Restoring() bool { return r.place.Restoring() }

// Lists is Group.Lists.
func (r *Replicator) Lists(node string) bool { return r.group.Lists(node) }

// TakenOver is Group.TakenOver.
func (r *Replicator) TakenOver(node string) bool { return r.group.TakenOver(node) }

// Group returns the copies of the other nodes.
func (r *Replicator) Group() Group { return r.group }
