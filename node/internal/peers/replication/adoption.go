package replication

import (
	"context"
	"errors"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// adoption stores one page of copies. It changes no copy, apart from those that Store.Adopt writes.
type adoption struct {
	*Replicator
	silent map[string]bool    // the peers that have not responded for an earlier page
	mark   func([]Copy) error // see AdoptFor; nil for the node's own inbox

	stored      []job.ID                  // the jobs whose copies must now be written from the store
	gone        []Write                   // for the copies of jobs that have left the store
	atPeers     map[string][]store.Handed // the jobs that a peer has, by its ID
	adoptedWork int
}

func (a *adoption) run(ctx context.Context, page []Copy) (err error) {
	var keys []store.KeptKey
	var absent []Copy
	for _, c := range page {
		if c.KeptKey != nil {
			keys = append(keys, *c.KeptKey)
		} else if a.lacks(ctx, c) {
			absent = append(absent, c)
		}
	}
	if absent, a.atPeers, err = a.withoutDone(ctx, absent, a.silent); err != nil {
		return err
	}
	if a.mark != nil {
		if err := a.mark(absent); err != nil {
			return err
		}
	}
	if err := a.store(ctx, absent); err != nil {
		return err
	}
	if err := a.importKeys(ctx, keys); err != nil {
		return err
	}
	for _, k := range keys {
		if w, err := a.readKeptKey(ctx, k.ID); err == nil && w.Op == OpDelete { // a later job has the key
			a.gone = append(a.gone, Write{Op: OpDiscard, ID: k.ID})
		}
		a.stored = append(a.stored, k.ID)
	}
	return nil
}

// lacks reports whether the store needs a copy. If not, it notes what must become of that.
func (a *adoption) lacks(ctx context.Context, c Copy) bool {
	id := c.Job.ID
	s, err := a.cfg.Local.Get(ctx, id)
	switch {
	case err == nil && (s.Job.Moves >= c.Job.Moves || c.pending().doneIn(s)):
		a.stored = append(a.stored, id)
	case errors.Is(err, store.ErrNotFound) && a.checkpoints.covers(c):
		a.gone = append(a.gone, a.withdrawal(OpDiscard, c.Handed)) // the previous process may have rejected the job
	case errors.Is(err, store.ErrNotFound) && a.node.Deleted != nil && a.node.Deleted(id):
		a.gone = append(a.gone, Write{Op: OpDiscard, ID: id})
	default:
		return true
	}
	return false
}

func (a *adoption) store(ctx context.Context, copies []Copy) error {
	var work, finished []store.Handed
	var workBytes, finishedBytes int64
	var interrupted []job.Snapshot
	for _, c := range copies {
		h := recovery.ForAdoption(ctx, a.cfg.Local, c.Handed, c.progress.At, a.cfg.Recovery)
		if h.State.Crashes > c.State.Crashes {
			interrupted = append(interrupted, h.Snapshot())
		}
		if h.Finished() {
			finished, finishedBytes = append(finished, h), finishedBytes+int64(c.size)
		} else {
			h.Job.Moves = max(1, h.Job.Moves) // a store adopts no job that has never moved
			work, workBytes = append(work, h), workBytes+int64(c.size)
		}
	}
	if a.node.Announce != nil {
		a.node.Announce(ctx, slices.Concat(finished, work))
	}
	if err := a.importFinished(ctx, finished, finishedBytes); err != nil {
		return err
	}
	if err := a.adoptWork(ctx, work, workBytes); err != nil {
		return err
	}
	a.node.Interrupted.Report(ctx, interrupted...)
	return nil
}

func (a *adoption) importFinished(ctx context.Context, finished []store.Handed, bytes int64) error {
	if len(finished) == 0 {
		return nil
	}
	if err := a.node.Room(bytes); err != nil {
		return err
	}
	a.stored = append(a.stored, idsOf(finished)...)
	_, err := a.cfg.Local.Import(ctx, finished)
	if a.node.Imported != nil {
		for _, h := range finished {
			a.node.Imported(h.Job)
		}
	}
	return err
}

// adoptWork stores and queues jobs with work left.
func (a *adoption) adoptWork(ctx context.Context, work []store.Handed, bytes int64) error {
	if len(work) == 0 {
		return nil
	}
	verdicts, err := a.node.Take(ctx, work, bytes)
	if err != nil {
		return err
	}
	for i, v := range verdicts {
		id := work[i].Job.ID
		switch v {
		case handoff.Refused:
			return errNoRoom
		case store.Adopted: // Store.Adopt has updated the copy
			a.adopted.Add(1)
			a.adoptedWork++
		default:
			a.stored = append(a.stored, id)
			_, err := a.cfg.Local.Get(ctx, id)
			if v == store.Held && errors.Is(err, store.ErrNotFound) { // it has expired or was handed off
				a.gone = append(a.gone, Write{Op: OpDiscard, ID: id})
			}
		}
	}
	return nil
}

func (a *adoption) importKeys(ctx context.Context, keys []store.KeptKey) error {
	mover, ok := a.cfg.Local.(store.KeyMover)
	if !ok || len(keys) == 0 {
		return nil
	}
	if a.node.Deleted != nil {
		keys = slices.DeleteFunc(slices.Clone(keys), func(k store.KeptKey) bool { return a.node.Deleted(k.ID) })
	}
	if a.node.AnnounceKeys != nil {
		a.node.AnnounceKeys(ctx, keys)
	}
	return mover.ImportKeys(ctx, keys)
}
