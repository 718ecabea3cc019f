package pebblelog

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
)

// Checkpoint creates a directory that can serve as Config.Dir, with every entry that was acknowledged before the call and no
// expired or trimmed one. It creates nothing if the store has no database yet. The store keeps working meanwhile.
func (s *Store) Checkpoint(ctx context.Context, dir string) error {
	if s.unused() {
		return nil
	}
	var db *database
	for db == nil {
		var err error
		if db, err = callKey(ctx, s, sessionKey{}, sweepForCopy); err != nil {
			return err
		}
	}
	return db.use(ctx, func(ctx context.Context) error { return purge.CopyPebble(ctx, db.DB, private.FS(s.cfg.FS), dir) })
}

// sweepForCopy removes some expired transcripts. It returns the database once none is left.
func sweepForCopy(t *txn, _ sessionKey) (*database, error) {
	next, _, err := t.sweep()
	if err != nil || next.Equal(t.now) {
		return nil, err
	}
	return t.db, nil
}
