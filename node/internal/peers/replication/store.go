package replication

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the local store with replication. Reads go to the local store alone.
//
// A transition marks its job as changed even after an error, because the write may have been applied. Requeue marks nothing: a
// copy whose due time has passed is queued as soon as it is adopted.
type Store struct {
	Local
	r *Replicator
}

// Store returns the store that the node must use in place of Config.Local.
func (r *Replicator) Store() *Store { return &Store{Local: r.cfg.Local, r: r} }

// FindKey implements store.KeyFinder.
func (s *Store) FindKey(ctx context.Context, key job.Key) (store.Holder, error) {
	return store.FindKey(ctx, s.Local, key)
}

// Digests is digests.All for the local store.
func (s *Store) Digests(ctx context.Context) iter.Seq2[store.Digest, error] {
	return digests.All(ctx, s.Local)
}

// KeptKeys is digests.KeptKeys for the local store.
func (s *Store) KeptKeys(ctx context.Context) iter.Seq2[store.KeptKey, error] {
	return digests.KeptKeys(ctx, s.Local)
}

// Insert implements store.Jobs.
func (s *Store) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	return s.r.insert(ctx, store.Handed{Job: j}, d, func(d store.Durability) (store.Inserted, error) { return s.Local.Insert(ctx, j, d) })
}

// InsertBegun implements store.Jobs.
func (s *Store) InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error) {
	return s.r.insert(ctx, store.Handed{Job: j, State: j.Begun()}, d, func(d store.Durability) (store.Inserted, error) {
		return s.Local.InsertBegun(ctx, j, startedAt, d)
	})
}

// InsertDelayed implements store.Delayer.
func (s *Store) InsertDelayed(ctx context.Context, j *job.Job, dueAt int64, d store.Durability) (store.Inserted, error) {
	return s.r.insert(ctx, store.Handed{Job: j, State: job.State{DueAt: dueAt}}, d, func(d store.Durability) (store.Inserted, error) {
		return s.Local.InsertDelayed(ctx, j, dueAt, d)
	})
}

// Begin implements store.Transitions.
func (s *Store) Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error {
	defer s.r.markChanged(e.ID)
	return s.Local.Begin(ctx, e, next, startedAt)
}

// Join implements store.Transitions.
func (s *Store) Join(ctx context.Context, id job.ID) error {
	defer s.r.markChanged(id)
	return s.Local.Join(ctx, id)
}

// Retry implements store.Transitions.
func (s *Store) Retry(ctx context.Context, e job.Entry, next job.State) error {
	defer s.r.markChanged(e.ID)
	return s.Local.Retry(ctx, e, next)
}

// Finish implements store.Transitions.
func (s *Store) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	e, err := s.Local.Finish(ctx, f)
	if err == nil && !f.Job.HasWebhook() {
		s.r.updater.finished(f.Job.ID)
	}
	if isCopied(f.Job) {
		s.r.markChanged(f.Job.ID)
	}
	return e, err
}

// Record implements store.Transitions.
func (s *Store) Record(ctx context.Context, id job.ID, next job.State) error {
	defer s.r.markChanged(id)
	return s.Local.Record(ctx, id, next)
}

// Postpone implements store.Transitions.
func (s *Store) Postpone(ctx context.Context, e job.Entry, next job.Webhook) error {
	defer s.r.markChanged(e.ID)
	return s.Local.Postpone(ctx, e, next)
}

// Settle implements store.Transitions.
func (s *Store) Settle(ctx context.Context, id job.ID, next job.Webhook) error {
	defer s.r.markChanged(id)
	err := s.Local.Settle(ctx, id, next)
	if err == nil {
		s.r.updater.finished(id)
	}
	return err
}

// Owe implements store.Transitions.
func (s *Store) Owe(ctx context.Context, id job.ID) (job.Entry, error) {
	defer s.r.markChanged(id)
	return s.Local.Owe(ctx, id)
}

// ClearFlushed implements store.Ledger. The resync deletes the copies of the cleared jobs.
func (s *Store) ClearFlushed(ctx context.Context) (int, error) {
	n, err := s.Local.ClearFlushed(ctx)
	if n > 0 {
		s.r.resync.request()
	}
	return n, err
}

// Adopt implements store.HandOff. It makes this node the holder of the copies before it returns, if Valkey is reachable.
func (s *Store) Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	got, err := s.Local.Adopt(ctx, work)
	var ids []job.ID
	for i, h := range work {
		if err != nil || got[i].Verdict == store.Adopted {
			ids = append(ids, h.Job.ID)
		}
	}
	if s.r.update(ctx, ids) != nil {
		for _, id := range ids {
			s.r.markMissing(id, true)
		}
	}
	return got, err
}

// Import implements handoff.Importer. In Valkey, a finished job keeps its copy when it moves within its group.
func (s *Store) Import(ctx context.Context, finished []store.Handed) (int, error) {
	added, err := s.Local.Import(ctx, finished)
	if s.r.shared == nil && (added > 0 || err != nil) {
		s.r.Changed(ctx, idsOf(finished))
	}
	return added, err
}

// Offer implements store.HandOff. It skips the work that another node may have taken over.
func (s *Store) Offer(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error) {
	if mayRun := s.r.node.MayRun; mayRun != nil {
		work = slices.DeleteFunc(slices.Clone(work), func(h store.Handed) bool { return !mayRun(ctx, h.Job.ID) })
	}
	return s.Local.Offer(ctx, peer, work)
}

// Forget implements store.HandOff. It first passes on the copies that the peer has not claimed, so that a peer that is cut off from
// Valkey does not leave them without one.
func (s *Store) Forget(ctx context.Context, peer string, work []store.Handed) error {
	if s.r.shared == nil { // the peer has copied the jobs to its own holder
		defer s.r.MarkChanged(idsOf(work))
	} else if s.r.passOn(ctx, peer, work) != nil {
		defer s.r.resync.request() // the resync deletes the copies that the peer has not claimed by then
	}
	return s.Local.Forget(ctx, peer, work)
}

// Changed updates the copies of finished jobs that were added to Config.Local or deleted from it without the Store. It waits for
// Valkey, if that is reachable.
func (r *Replicator) Changed(ctx context.Context, ids []job.ID) {
	if !r.state().reachable() || r.update(ctx, ids) != nil {
		r.MarkChanged(ids)
	}
}

func idsOf(work []store.Handed) []job.ID {
	ids := make([]job.ID, len(work))
	for i, h := range work {
		ids[i] = h.Job.ID
	}
	return ids
}

// isCopied reports whether a job gets a copy. A route's call without an idempotency key gets none, because a restart cancels it.
func isCopied(j *job.Job) bool {
	return !j.EndsWithClient() && len(j.Request.Body) <= maxBodyBytes
}

// passOn is sharedPlace.gave for any number of jobs.
func (r *Replicator) passOn(ctx context.Context, peer string, work []store.Handed) error {
	if !r.state().reachable() {
		return errUnavailable
	}
	for part := range slices.Chunk(work, batchJobs) {
		var jobs []Version
		for _, h := range part {
			jobs = append(jobs, Version{h.Job.ID, h.Job.Moves})
			r.updater.copied(h.Job.ID)
		}
		if err := r.shared.gave(ctx, peer, jobs); err != nil {
			return err
		}
	}
	return nil
}
