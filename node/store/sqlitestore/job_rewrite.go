package sqlitestore

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Rewrite replaces the record of a job that has ended. It implements store.Rewriter.
func (s *Store) Rewrite(ctx context.Context, j *job.Job) error {
	encoded, err := cbor.Marshal(j)
	if err != nil {
		return err
	}
	_, err = s.transition(ctx, j.ID, func(db *database, r *record) error {
		if !r.State.Phase().Ended() {
			return store.ErrStale
		}
		return db.change(`UPDATE jobs SET record = ? WHERE id = ?`, encoded, j.ID[:])
	})
	if err == nil && s.syncMode() {
		err = s.Sync(ctx)
	}
	return err
}
