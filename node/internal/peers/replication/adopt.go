package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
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
	if err := r.restore(ctx); err != nil {
		return err
	}
	before, began := r.adopted.Load(), time.Now()
	silent := make(map[string]bool)
	err := r.place.Inbox(ctx, func(page []Copy) error { return r.adoptPage(ctx, page, silent) })
	if n := r.adopted.Load() - before; n > 0 {
		r.cfg.Logger.Info("adopted jobs from their copies", "jobs", n, "took", time.Since(began).String())
	}
	return err
}

func (r *Replicator) restore(ctx context.Context) error {
	if r.node.Restore == nil {
		return nil
	}
	return r.node.Restore(ctx)
}

// adoptPage stores the copies that the local store lacks, and then moves those that it has from the inbox to the held set. It
// discards the copies of jobs that have left the store. silent holds the peers that have not responded for an earlier page.
func (r *Replicator) adoptPage(ctx context.Context, page []Copy, silent map[string]bool) (err error) {
	var work, finished []store.Handed
	var workBytes, finishedBytes int64
	var stored []job.ID
	var gone []Write
	var absent []Copy
	for _, c := range page {
		switch s, err := r.cfg.Local.Get(ctx, c.Job.ID); {
		case err == nil && (s.Job.Moves >= c.Job.Moves || c.pending().doneIn(s)):
			stored = append(stored, c.Job.ID)
		case errors.Is(err, store.ErrNotFound) && r.checkpoints.covers(c):
			gone = append(gone, r.withdrawal(OpDiscard, c.Handed)) // the previous process may have rejected the job
		case errors.Is(err, store.ErrNotFound) && r.node.Deleted != nil && r.node.Deleted(c.Job.ID):
			gone = append(gone, Write{Op: OpDiscard, ID: c.Job.ID})
		default:
			absent = append(absent, c)
		}
	}
	if absent, err = r.passOnDone(ctx, absent, silent); err != nil {
		return err
	}
	var interrupted []job.Snapshot
	for _, c := range absent {
		h := recovery.ForAdoption(ctx, r.cfg.Local, c.Handed, c.progress.At, r.cfg.Recovery)
		if h.State.Crashes > c.State.Crashes {
			interrupted = append(interrupted, h.Snapshot())
		}
		if h.Finished() {
			finished, finishedBytes, stored = append(finished, h), finishedBytes+int64(c.size), append(stored, c.Job.ID)
		} else {
			h.Job.Moves = max(1, h.Job.Moves) // a store adopts no job that has never moved
			work, workBytes = append(work, h), workBytes+int64(c.size)
		}
	}
	if r.node.Announce != nil {
		r.node.Announce(ctx, slices.Concat(finished, work))
	}
	if len(finished) > 0 {
		if err = r.node.Room(finishedBytes); err == nil {
			err = r.importFinished(ctx, finished)
		}
	}
	var others []job.ID
	if err == nil && len(work) > 0 {
		others, gone, err = r.adoptWork(ctx, work, workBytes, gone)
	}
	if err != nil {
		return err
	}
	r.node.Interrupted.Report(ctx, interrupted...)
	return errors.Join(r.discard(ctx, gone), r.update(ctx, append(stored, others...)))
}

func (r *Replicator) importFinished(ctx context.Context, finished []store.Handed) error {
	_, err := r.cfg.Local.Import(ctx, finished)
	if r.node.Imported != nil {
		for _, h := range finished {
			r.node.Imported(h.Job)
		}
	}
	return err
}

// adoptWork stores and queues jobs with work left. It returns the jobs that the store has not adopted, and adds those to gone that
// have expired or were handed off.
func (r *Replicator) adoptWork(ctx context.Context, work []store.Handed, bytes int64, gone []Write) (others []job.ID, _ []Write, err error) {
	verdicts, err := r.node.Take(ctx, work, bytes)
	if err != nil {
		return nil, nil, err
	}
	for i, v := range verdicts {
		switch id := work[i].Job.ID; v {
		case handoff.Refused:
			return nil, nil, errNoRoom
		case store.Adopted: // Store.Adopt has updated the copy
			r.adopted.Add(1)
		default:
			others = append(others, id)
			if _, err := r.cfg.Local.Get(ctx, id); v == store.Held && errors.Is(err, store.ErrNotFound) {
				gone = append(gone, Write{Op: OpDiscard, ID: id})
			}
		}
	}
	return others, gone, nil
}

// discard deletes the copies of jobs that have left the store, once no peer is expected to claim them.
func (r *Replicator) discard(ctx context.Context, writes []Write) error {
	v := r.lease.view.Load()
	if len(writes) == 0 || len(v.renewedAt) > 1 && v.Now-v.since < claimWait.Milliseconds() {
		return nil
	}
	return r.exclusively(ctx, func() error { _, err := r.sendUpdates(ctx, writes); return err })
}
