package sqlitestore

import "context"

// createUsage adds the table with the first record. Earlier releases ignore the table, so the schema keeps its version.
const createUsage = `CREATE TABLE IF NOT EXISTS usage_records (key TEXT PRIMARY KEY, record BLOB NOT NULL) STRICT, WITHOUT ROWID`

// WriteUsage implements store.UsageRecords.
func (s *Store) WriteUsage(ctx context.Context, records map[string][]byte) error {
	return s.update(ctx, false, func(db *database) error {
		err := db.change(createUsage)
		for key, value := range records {
			switch {
			case err != nil:
				return err
			case value == nil:
				err = db.change(`DELETE FROM usage_records WHERE key = ?`, key)
			default:
				err = db.change(`INSERT OR REPLACE INTO usage_records VALUES (?, ?)`, key, value)
			}
		}
		return err
	})
}

// ReadUsage implements store.UsageRecords.
func (s *Store) ReadUsage(ctx context.Context, prefix string) (map[string][]byte, error) {
	type row struct {
		key   string
		value []byte
	}
	rows, err := read(ctx, s, func(db *database) ([]row, error) {
		tables, err := db.number(`SELECT count(*) FROM sqlite_schema WHERE name = 'usage_records'`)
		if err != nil || tables == 0 {
			return nil, err
		}
		columns := func(r *row) []any { return []any{&r.key, &r.value} }
		return selectAll(db, columns, `SELECT key, record FROM usage_records WHERE key >= ? AND key < ?`, prefix, prefix+"\x7f")
	})
	if err != nil {
		return nil, err
	}
	records := make(map[string][]byte, len(rows))
	for _, r := range rows {
		records[r.key] = r.value
	}
	return records, nil
}
