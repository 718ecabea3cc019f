package sqlitestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// createOwners adds the table with the first record. Earlier releases ignore the table, so the schema keeps its version.
const createOwners = `CREATE TABLE IF NOT EXISTS owner_records (key BLOB PRIMARY KEY, record BLOB NOT NULL) STRICT, WITHOUT ROWID`

func (db *database) setOwners(records []store.OwnerRecord) error {
	if len(records) == 0 {
		return nil
	}
	err := db.change(createOwners)
	for _, r := range records {
		switch {
		case err != nil:
			return err
		case r.Value == nil:
			err = db.change(`DELETE FROM owner_records WHERE key = ?`, r.Key)
		default:
			err = db.change(`INSERT OR REPLACE INTO owner_records VALUES (?, ?)`, r.Key, r.Value)
		}
	}
	return err
}

// WriteOwners implements store.OwnerRecords.
func (s *Store) WriteOwners(ctx context.Context, records []store.OwnerRecord) error {
	return s.update(ctx, false, func(db *database) error { return db.setOwners(records) })
}

// ReadOwners implements store.OwnerRecords.
func (s *Store) ReadOwners(ctx context.Context, from []byte, limit int) ([]store.OwnerRecord, error) {
	return read(ctx, s, func(db *database) ([]store.OwnerRecord, error) {
		tables, err := db.number(`SELECT count(*) FROM sqlite_schema WHERE name = 'owner_records'`)
		if err != nil || tables == 0 {
			return nil, err
		}
		columns := func(r *store.OwnerRecord) []any { return []any{&r.Key, &r.Value} }
		return selectAll(db, columns, `SELECT key, record FROM owner_records WHERE key >= ? ORDER BY key LIMIT ?`, from, limit)
	})
}
