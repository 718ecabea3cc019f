package replication

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Get returns a job from its copy, or store.ErrNotFound. Other errors are faults.
func (r *Replicator) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	return r.readCopy(ctx, r.scripts.read, id.String())
}

// Find is Region.Find for the node's own group.
func (r *Replicator) Find(ctx context.Context, key job.KeyHash) (job.Snapshot, error) {
	return r.Region(r.cfg.Region).Find(ctx, key)
}

// Orphan returns a job from its copy if no running node has the job: its holder is gone, or has yet to adopt it.
func (r *Replicator) Orphan(ctx context.Context, id job.ID) (job.Snapshot, bool) {
	s, err := r.readCopy(ctx, r.scripts.read, id.String(), strconv.FormatInt(r.staleAfter(), 10))
	return s, err == nil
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
	return &fault.Error{Kind: fault.Unavailable, Detail: "job " + id.String() + " has a copy in Valkey, but no node has returned it", RetryAfter: time.Second}
}

// Unrestored returns the node's ID while it may have jobs to restore from their copies, and otherwise "".
func (r *Replicator) Unrestored() string {
	v := r.lease.view.Load()
	newDisk := len(r.checkpoints.processes()) <= 1 // after any other restart, the inbox has the jobs of the store
	if v.now == 0 || newDisk && v.inbox > r.unreadableCopies() {
		return r.cfg.NodeID
	}
	return ""
}

func (r *Replicator) readCopy(ctx context.Context, read script, args ...string) (job.Snapshot, error) {
	if !r.state().reachable() {
		return job.Snapshot{}, copyUnreadable(errUnavailable)
	}
	reply, err := r.run(ctx, read, args...)
	if err != nil {
		return job.Snapshot{}, copyUnreadable(err)
	}
	copies, unreadable, err := r.codec.decodePage(reply)
	switch err = errors.Join(append(unreadable, err)...); {
	case err != nil:
		return job.Snapshot{}, copyUnreadable(err)
	case len(copies) == 0:
		return job.Snapshot{}, store.ErrNotFound
	}
	return copies[0].Snapshot(), nil
}

func copyUnreadable(err error) error {
	return &fault.Error{Kind: fault.Unavailable, Detail: "the job's copy cannot be read now", RetryAfter: time.Second, Err: err}
}

// holder describes a job outside the local store that has an idempotency key.
func (r *Replicator) holder(ctx context.Context, id job.ID) (store.Holder, error) {
	s, err := r.readCopy(ctx, r.scripts.original, id.String())
	switch {
	case errors.Is(err, store.ErrNotFound): // it has just expired or was withdrawn, so a retry gets the key
		return store.Holder{}, copyUnreadable(nil)
	case err != nil:
		return store.Holder{}, err
	}
	return store.Holder{ID: id, Payload: s.Job.Request.Payload()}, nil
}

// Confirm returns a fault unless a job has a copy.
func (r *Replicator) Confirm(_ context.Context, id job.ID) error {
	c := &newCopy{op: opCheck, id: id}
	if r.state().reachable() {
		r.inserter.enqueue(c) // concurrent callers share a round trip
	}
	if c.done.Wait(); !c.replicated {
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
	if mayBeTaken := r.lease.view.Load().taken > 0 || r.lease.overruled.Load(); confirmed && mayBeTaken && r.MayHaveCopy(ctx, j.ID) {
		left, err := r.leftRegion(ctx, j.ID)
		confirmed = !left && err == nil
	}
	if confirmed && r.cfg.Region != "" {
		// deleteIfElsewhere may have run since the cancellation. It deletes the job before the entry in the taken list, so this check
		// must come last.
		_, err := r.cfg.Local.Get(ctx, j.ID)
		confirmed = err == nil
	}
	if confirmed {
		return nil
	}
	return &fault.Error{Kind: fault.Unavailable, Detail: "the job is cancelled on its node, but not yet in its copy in Valkey", RetryAfter: time.Second}
}

// TakenOver reports whether Valkey has no copy left in the name of a node, because others have taken them over.
func (r *Replicator) TakenOver(node string) bool {
	if !r.state().reachable() {
		return false
	}
	v := r.lease.view.Load()
	_, listed := v.renewedAt[node]
	return !listed && v.now >= v.completeAt
}

// LostSince reports whether this process has seen Valkey lose data after a time in Unix ms. TakenOver then proves nothing about a node
// that has not run since.
func (r *Replicator) LostSince(at int64) bool { return r.lease.view.Load().completeAt > at }
