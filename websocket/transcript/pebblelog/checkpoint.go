package pebblelog

import (
	"context"
	"errors"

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
	db.open.RLock()
	defer db.open.RUnlock()
	if err := context.Cause(db.lifetime); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(db.lifetime, func() { cancel(context.Cause(db.lifetime)) })()
	return errors.Join(purge.CopyPebble(ctx, db.DB, private.FS(s.cfg.FS), dir), db.fs.Failure())
}

// sweepForCopy removes some expired transcripts. It returns the database once none is left.
func sweepForCopy(t *txn, _ sessionKey) (*database, error) {
	next, _, err := t.sweep()
	if err != nil || next.Equal(t.now) {
		return nil, err
	}
	return t.db, nil
}
