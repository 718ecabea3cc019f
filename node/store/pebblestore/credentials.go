package pebblestore

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

// RemoveCredentials implements store.CredentialRemover.
func (s *Store) RemoveCredentials(ctx context.Context, ids []job.ID, remove func(*job.Request) bool) error {
	if s.volume.full() {
		return store.ErrFull // accepted jobs need the remaining space
	}
	return s.transitionMany(ctx, ids, nil, func(c *change) (func(), error) {
		overwritten := false
		for _, id := range ids {
			x, err := s.snapshot(id)
			switch {
			case store.MovedOn(err):
				continue
			case err != nil:
				return nil, err
			case !x.CredentialsExpired(time.Now().UnixMilli()):
				continue
			}
			changed := remove(&x.Job.Request)
			c.setDigest(id, listing.AppendDigest(nil, x).Cleaned())
			if !changed {
				continue
			}
			overwritten = true
			if err := s.setRecord(c, appendID(nil, kindJob, id), x.Job, 0); err != nil {
				return nil, err
			}
		}
		if !overwritten {
			return func() {}, nil
		}
		c.markOverwrite()
		return s.committer.purges.Deleted, nil
	})
}
