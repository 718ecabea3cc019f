package pebblestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Rewrite replaces the record of a job that has ended. It implements store.Rewriter.
func (s *Store) Rewrite(ctx context.Context, j *job.Job) error {
	_, err := s.transition(ctx, j.ID, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(j.ID)
		if err != nil {
			return nil, err
		}
		if !now.State.Phase().Ended() {
			return nil, store.ErrStale
		}
		c.durable = s.wal.syncMode
		now.Job = j
		c.replaceDigest(now) // it may have new credentials
		return nil, s.setRecord(c, appendID(nil, kindJob, j.ID), j, 0)
	})
	return err
}
