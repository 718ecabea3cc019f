package sqlitestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// createPairs adds the table with the first pair. Earlier releases ignore the table, so the schema keeps its version.
const createPairs = `CREATE TABLE IF NOT EXISTS pairs (key BLOB PRIMARY KEY, value BLOB NOT NULL) STRICT, WITHOUT ROWID`

func (db *database) setPairs(pairs []store.Pair) error {
	if len(pairs) == 0 {
		return nil
	}
	err := db.change(createPairs)
	for _, p := range pairs {
		switch {
		case err != nil:
			return err
		case p.Value == nil:
			err = db.change(`DELETE FROM pairs WHERE key = ?`, p.Key)
		default:
			err = db.change(`INSERT OR REPLACE INTO pairs VALUES (?, ?)`, p.Key, p.Value)
		}
	}
	return err
}

// WritePairs implements store.KeyValues.
func (s *Store) WritePairs(ctx context.Context, pairs []store.Pair) error {
	return s.update(ctx, false, func(db *database) error { return db.setPairs(pairs) })
}

// ReadPairs implements store.KeyValues.
func (s *Store) ReadPairs(ctx context.Context, from, to []byte, limit int) ([]store.Pair, error) {
	return read(ctx, s, func(db *database) ([]store.Pair, error) {
		tables, err := db.number(`SELECT count(*) FROM sqlite_schema WHERE name = 'pairs'`)
		if err != nil || tables == 0 {
			return nil, err
		}
		columns := func(p *store.Pair) []any { return []any{&p.Key, &p.Value} }
		return selectAll(db, columns, `SELECT key, value FROM pairs WHERE key >= ? AND key < ? ORDER BY key LIMIT ?`, from, to, limit)
	})
}
