package pebblestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// lockInsert locks the original of a rerun, and then the new job's idempotency key. lockMany has the same order.
func (s *Store) lockInsert(ctx context.Context, j *job.Job, hash job.KeyHash) error {
	isRerun := !j.RedriveOf.IsZero()
	if isRerun {
		if err := s.jobLocks.lock(ctx, j.RedriveOf); err != nil {
			return err
		}
	}
	if !indexesKey(j) {
		return nil
	}
	err := s.keyLocks.lock(ctx, hash)
	if err != nil && isRerun {
		s.jobLocks.unlock(j.RedriveOf)
	}
	return err
}

func (s *Store) unlockInsert(j *job.Job, hash job.KeyHash) {
	if indexesKey(j) {
		s.keyLocks.unlock(hash)
	}
	if !j.RedriveOf.IsZero() {
		s.jobLocks.unlock(j.RedriveOf)
	}
}

// markOriginal adds State.RedrivenAs of a rerun's original to the change that inserts the rerun.
func (s *Store) markOriginal(ctx context.Context, c *change, j *job.Job) error {
	if j.RedriveOf.IsZero() {
		return nil
	}
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	_, offered := s.offers.get(j.RedriveOf)
	original, err := s.snapshot(j.RedriveOf)
	switch {
	case store.MovedOn(err):
		return nil // it has just expired or was deleted
	case err != nil:
		return err
	case offered, !original.State.Phase().Ended():
		return nil // such a job must not change
	}
	original.State.RedrivenAs = j.ID
	return s.restate(c, original)
}
