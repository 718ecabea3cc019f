package sqlitestore

import (
	"context"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var _ store.Orderer = (*Store)(nil)

// createOrdered adds the index of order keys with its first entry. Earlier releases ignore the table, so the schema keeps its version.
const createOrdered = `CREATE TABLE IF NOT EXISTS ordered (
	key_hash BLOB, sequence INTEGER, id BLOB, execute_after INTEGER NOT NULL, PRIMARY KEY (key_hash, sequence, id)) STRICT, WITHOUT ROWID`

// indexOrdered adds a job with an order key to the index if it is unfinished, and removes it otherwise.
func (db *database) indexOrdered(j *job.Job, unfinished bool) error {
	if !j.Request.Ordered() {
		return nil
	}
	if !db.hasOrdered {
		if err := db.exec(createOrdered); err != nil {
			return err
		}
	}
	e := store.OrderEntryOf(j)
	if !unfinished {
		return db.removeOrdered(e)
	}
	return db.change(`INSERT OR REPLACE INTO ordered VALUES (?, ?, ?, ?)`, e.Key[:], e.Seq, e.ID[:], e.ExecuteAfter)
}

func (db *database) removeOrdered(e store.OrderEntry) error {
	return db.change(`DELETE FROM ordered WHERE key_hash = ? AND sequence = ? AND id = ?`, e.Key[:], e.Seq, e.ID[:])
}

// selectOrdered must run outside a transaction, whose rollback could remove the table again.
func (db *database) selectOrdered(query string, args ...any) ([]store.OrderEntry, error) {
	if !db.hasOrdered {
		tables, err := db.number(`SELECT count(*) FROM sqlite_schema WHERE name = 'ordered'`)
		if err != nil || tables == 0 {
			return nil, err
		}
		db.hasOrdered = true
	}
	columns := func(e *store.OrderEntry) []any {
		return []any{fixedBlob(e.Key[:]), &e.Seq, fixedBlob(e.ID[:]), &e.ExecuteAfter}
	}
	return selectAll(db, columns, query, args...)
}

// Ordered returns entries of one order key. It implements store.Orderer.
func (s *Store) Ordered(ctx context.Context, key job.OrderHash, from uint64, limit int) ([]store.OrderEntry, error) {
	return read(ctx, s, func(db *database) ([]store.OrderEntry, error) {
		return db.selectOrdered(`SELECT * FROM ordered WHERE key_hash = ? AND sequence >= ? ORDER BY sequence, id LIMIT ?`, key[:], from, limit)
	})
}

// AllOrdered iterates over the index of order keys. It implements store.Orderer.
func (s *Store) AllOrdered(ctx context.Context) iter.Seq2[store.OrderEntry, error] {
	return paged(ctx, s, func(db *database, last store.OrderEntry) ([]store.OrderEntry, error) {
		return db.selectOrdered(`SELECT * FROM ordered WHERE (key_hash, sequence, id) > (?, ?, ?) ORDER BY key_hash, sequence, id LIMIT ?`,
			last.Key[:], last.Seq, last.ID[:], pageRows)
	})
}

// Reschedule gives a parked job a due time. It implements store.Orderer.
func (s *Store) Reschedule(ctx context.Context, id job.ID, dueAt int64) error {
	_, err := s.transition(ctx, id, func(_ *database, r *record) error {
		if !r.State.Parked() {
			return store.ErrStale
		}
		r.State.DueAt = dueAt
		return nil
	})
	return err
}

// DropOrdered deletes an entry of the index of order keys. It implements store.Orderer.
func (s *Store) DropOrdered(ctx context.Context, e store.OrderEntry) error {
	return s.update(ctx, false, func(db *database) error {
		switch r, err := db.load(e.ID); {
		case isMissing(err):
		case err != nil:
			return err
		case !r.State.Phase().Ended():
			return store.ErrStale
		}
		return db.removeOrdered(e)
	})
}
