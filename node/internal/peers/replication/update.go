package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// updateDelay is how long changes are collected, so that a job's transitions in quick succession cost one write.
	updateDelay = 10 * time.Millisecond
	// maxTracked caps the changed and the missing jobs in memory. A resync finds those beyond it.
	maxTracked = 100_000
)

// updater tracks the jobs whose copies are out of date.
type updater struct {
	writer
	wake chan struct{}
	// sem is a one-slot semaphore. It is held from reading a job until Valkey has replied, so a copy's state never goes back.
	sem chan struct{}
	// rounds counts the rounds of copyChanged that have begun. lastCopied, which sem guards, is the last that succeeded.
	rounds     atomic.Int64
	lastCopied int64
	// rejected maps the ID of a job that was not stored to the write that withdraws its copy, until Valkey has replied.
	rejected sync.Map

	mu      sync.Mutex // guards the fields below
	changed map[job.ID]struct{}
	// missing holds the jobs that have no copy. The value is true while the job has work left, and unfinished counts those.
	missing    map[job.ID]bool
	unfinished int
	// behind is set from a round of copyChanged that has failed until one succeeds.
	behind bool
}

func (u *updater) init() {
	u.name, u.wake, u.sem = Updater, make(chan struct{}, 1), make(chan struct{}, 1)
	u.changed, u.missing = make(map[job.ID]struct{}), make(map[job.ID]bool)
}

// markChanged schedules an update of a job's copy.
func (r *Replicator) markChanged(id job.ID) {
	u := &r.updater
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.changed) >= maxTracked {
		r.resync.request()
		return
	}
	if u.changed[id] = struct{}{}; len(u.changed) == 1 {
		chans.Notify(u.wake)
	}
}

// MarkChanged is Changed, but does not wait.
func (r *Replicator) MarkChanged(ids []job.ID) {
	for _, id := range ids {
		r.markChanged(id)
	}
}

// withdraw schedules the removal of the copy of a job that was rejected.
func (r *Replicator) withdraw(c *newCopy, h store.Handed) {
	if c.Op != "" { // else no copy was sent
		r.updater.rejected.Store(c.ID, r.withdrawal(OpDelete, h))
	}
	r.markChanged(h.Job.ID)
}

// withdrawal returns the OpDelete or OpDiscard for a job that may have been rejected. If another node has reported a repeat as its
// duplicate, the job must still run. Valkey then puts the copy into the inbox, with a state that no checkpoint covers.
func (r *Replicator) withdrawal(op Op, h store.Handed) Write {
	w := Write{Op: op, ID: h.Job.ID}
	if !h.State.Phase().Ended() {
		unstamped, _ := r.codec.encode(OpSet, h, stamp{}) // the same state has been encoded before
		w.State = unstamped.State
	}
	return w
}

// markMissing records that a job has no copy.
func (r *Replicator) markMissing(id job.ID, unfinished bool) {
	u := &r.updater
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.forget(id); len(u.missing) >= maxTracked {
		r.resync.overflowed.Store(true)
		return
	}
	if u.missing[id] = unfinished; unfinished {
		u.unfinished++
	}
}

// forget removes a job from the missing ones. The caller must hold u.mu.
func (u *updater) forget(id job.ID) {
	if u.missing[id] {
		u.unfinished--
	}
	delete(u.missing, id)
}

// copied records that a job needs no further copy.
func (u *updater) copied(id job.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forget(id)
}

// finished stops counting a job that has no work left. Its copy is still made.
func (u *updater) finished(id job.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.missing[id] {
		u.missing[id] = false
		u.unfinished--
	}
}

func (u *updater) missingJobs() []job.ID {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Keys(u.missing))
}

func (u *updater) countMissing() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.unfinished
}

// updateLoop sends the changes until ctx ends.
func (r *Replicator) updateLoop(ctx context.Context) {
	for {
		if !chans.Await(ctx, r.updater.wake) {
			return
		}
		for pause := updateDelay; ctxtime.Sleep(ctx, pause); pause = r.interval() / 5 {
			err := r.copyChanged(ctx)
			if r.logFailure(ctx, err); err == nil {
				break
			}
		}
	}
}

// copyChanged updates the copies of all changed jobs. A job that was not sent stays marked.
func (r *Replicator) copyChanged(ctx context.Context) (err error) {
	u := &r.updater
	defer func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.behind = err != nil
	}()
	if !r.state().reachable() {
		return errUnavailable
	}
	before := u.rounds.Load()
	return r.exclusively(ctx, func() error {
		if u.lastCopied > before { // a round that began after this call has sent its changes
			return nil
		}
		round := u.rounds.Add(1)
		u.mu.Lock()
		changed := u.changed
		u.changed = make(map[job.ID]struct{})
		u.mu.Unlock()
		ids := slices.Collect(maps.Keys(changed))
		err := r.writeCopies(ctx, OpSet, ids)
		if err != nil {
			for _, id := range ids {
				r.markChanged(id)
			}
			return err
		}
		u.lastCopied = round
		return nil
	})
}

// copyMissing copies the jobs that are known to have no copy, for as long as Valkey accepts them.
func (r *Replicator) copyMissing(ctx context.Context) error {
	ids := r.updater.missingJobs()
	for part := range slices.Chunk(slices.DeleteFunc(ids, r.refusals.waits), batchJobs) {
		if !r.state().takesCopies() {
			return errUnavailable
		}
		if err := r.update(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// update brings the copies of jobs up to date with the local store. It deletes the copy of a job that the store lacks.
func (r *Replicator) update(ctx context.Context, ids []job.ID) error {
	if len(ids) == 0 {
		return nil
	}
	return r.exclusively(ctx, func() error { return r.writeCopies(ctx, OpSet, ids) })
}

// exclusively calls f while it holds the updater's semaphore.
func (r *Replicator) exclusively(ctx context.Context, f func() error) error {
	select {
	case r.updater.sem <- struct{}{}:
		defer func() { <-r.updater.sem }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// writeCopies applies OpSet, OpPut or opRefresh to jobs, in batches. The caller must hold the semaphore.
func (r *Replicator) writeCopies(ctx context.Context, op Op, ids []job.ID) error {
	for len(ids) > 0 {
		var batch []Write
		for bytes := 0; len(ids) > 0 && len(batch) < batchJobs && bytes < batchBytes; ids = ids[1:] {
			switch w, err := r.read(ctx, op, ids[0]); {
			case err != nil:
				return err
			case w.Op != "":
				batch, bytes = append(batch, w), bytes+w.Size()
			}
		}
		incomplete, err := r.sendUpdates(ctx, batch)
		if err == nil {
			err = r.writeCopies(ctx, OpPut, incomplete)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read returns the write that updates a job's copy, or the zero write if there is nothing to send.
func (r *Replicator) read(ctx context.Context, op Op, id job.ID) (Write, error) {
	if r.inserter.inProgress(id) {
		r.markChanged(id)
		return Write{}, nil
	}
	s, err := r.cfg.Local.Get(ctx, id)
	h := store.Handed{Job: s.Job, State: s.State, Webhook: s.Webhook}
	if err == nil && op == opRefresh {
		op = refreshOp(s)
	}
	if err == nil && h.Finished() && (s.Job.Request.BatchLine != nil || s.Job.IsRecord()) {
		op = OpPut // its end has removed the credentials from the job
	}
	if err == nil && op == OpPut && r.codec.hasPayload(h) {
		h.Payload, err = r.cfg.Local.Payload(ctx, id)
		if errors.Is(err, store.ErrNotFound) && h.Finished() { // the result was cut to make room
			err = nil
		}
	}
	switch withdrawal, rejected := r.updater.rejected.Load(id); {
	case errors.Is(err, store.ErrNotFound) && rejected:
		return withdrawal.(Write), nil
	case errors.Is(err, store.ErrNotFound):
		return r.readKeptKey(ctx, id)
	case err == nil && s.Job.Voided(s.State):
		return Write{Op: OpDelete, ID: id}, nil
	case errors.Is(err, store.ErrCorrupt), err == nil && !isCopied(s.Job):
		r.updater.copied(id)
		return Write{}, nil
	case err != nil:
		return Write{}, err
	}
	return r.codec.encode(op, h, r.stamp())
}

// sendUpdates sends writes, and returns the jobs of which Valkey needs the whole copy.
func (r *Replicator) sendUpdates(ctx context.Context, writes []Write) (incomplete []job.ID, err error) {
	for len(writes) > 0 && err == nil {
		n := takeBatch(writes)
		var more []job.ID
		more, err = r.sendBatch(ctx, writes[:n])
		if errors.Is(err, errRefused) {
			err = r.sendOutcomeAlone(ctx, writes[0])
		}
		incomplete, writes = append(incomplete, more...), writes[n:]
	}
	return incomplete, err
}

// sendOutcomeAlone handles a write that is too large for Valkey. If the job has no work left, the response body is omitted, so
// that an older copy does not run the job again.
func (r *Replicator) sendOutcomeAlone(ctx context.Context, w Write) error {
	r.markMissing(w.ID, w.Keep <= 0)
	if w.Keep <= 0 || len(w.Payload) == 0 {
		return nil
	}
	w.Op, w.Job, w.Payload = OpSet, nil, nil
	if _, err := r.sendBatch(ctx, []Write{w}); !errors.Is(err, errRefused) {
		return err
	}
	return nil
}

// sendBatch is sendUpdates for one batch.
func (r *Replicator) sendBatch(ctx context.Context, batch []Write) (incomplete []job.ID, err error) {
	outcomes, confirmed, err := r.send(ctx, &r.updater.writer, batch)
	for i, outcome := range outcomes[:min(len(outcomes), len(batch))] {
		r.updater.rejected.Delete(batch[i].ID)
		switch w := batch[i]; {
		case outcome == OutcomeMissing:
			incomplete = append(incomplete, w.ID)
		case outcome == OutcomeFull:
			r.setState(full, nil)
			r.markMissing(w.ID, w.Keep <= 0)
		case outcome == OutcomeForeign:
			r.lease.overruled.Store(true)
			r.updater.copied(w.ID)
		case confirmed || w.Op == OpDelete:
			r.updater.copied(w.ID)
		case w.Op == OpPut:
			r.markMissing(w.ID, w.Keep <= 0)
		}
	}
	return incomplete, err
}
