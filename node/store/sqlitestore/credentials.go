package sqlitestore

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

// RemoveCredentials implements store.CredentialRemover.
func (s *Store) RemoveCredentials(ctx context.Context, ids []job.ID, remove func(*job.Request) bool) error {
	if s.Full() {
		return store.ErrFull // accepted jobs need the remaining space
	}
	return s.update(ctx, false, func(db *database) error {
		for _, id := range ids {
			if err := db.removeCredentials(id, remove); err != nil && !isMissing(err) {
				return err
			}
		}
		return nil
	})
}

func (db *database) removeCredentials(id job.ID, remove func(*job.Request) bool) error {
	r, err := db.load(id)
	if err != nil || !r.snapshot().CredentialsExpired(time.Now().UnixMilli()) {
		return err
	}
	changed := remove(&r.job.Request)
	digest := listing.AppendDigest(nil, r.snapshot()).Cleaned()
	err = db.change(`UPDATE states SET digest = ? WHERE id = ?`, []byte(digest), id[:])
	if err != nil || !changed {
		return err
	}
	encoded, err := cbor.Marshal(r.job)
	if err != nil {
		return err
	}
	db.deleted = true // the WAL has the old record until a purge
	return db.change(`UPDATE jobs SET record = ? WHERE id = ?`, encoded, id[:])
}
