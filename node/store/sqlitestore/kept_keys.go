package sqlitestore

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var (
	_ store.KeyKeeper = (*Store)(nil)
	_ store.KeyMover  = (*Store)(nil)
)

// createKeptKeys adds the table with the first eviction, so that until then no job pays for a lookup in it. Earlier
// releases ignore the table.
const createKeptKeys = `CREATE TABLE IF NOT EXISTS kept_keys (
	id BLOB PRIMARY KEY, key_hash BLOB NOT NULL UNIQUE, record BLOB NOT NULL) STRICT, WITHOUT ROWID`

// findKeptKeys sets hasKeptKeys.
func (db *database) findKeptKeys() error {
	tables, err := db.number(`SELECT count(*) FROM sqlite_schema WHERE name = 'kept_keys'`)
	db.hasKeptKeys = tables > 0
	return err
}

// Evict implements store.KeyKeeper.
func (s *Store) Evict(ctx context.Context, ids []job.ID) error {
	if len(ids) == 0 {
		return nil
	}
	// The table has a transaction of its own, because a rollback would not reset hasKeptKeys.
	err := s.update(ctx, false, func(db *database) error { return db.change(createKeptKeys) })
	if err != nil {
		return s.Delete(ctx, ids) // a full disk needs the room
	}
	return s.deleteEarly(ctx, ids, (*database).keepKey)
}

// keepKey stores the KeptKey of a finished job that is about to be deleted, if it leaves one.
func (db *database) keepKey(id job.ID) error {
	db.hasKeptKeys = true
	ownsKey, err := db.number(`SELECT count(key_hash) FROM jobs WHERE id = ?`, id[:])
	if err != nil || ownsKey == 0 {
		return err
	}
	r, err := db.load(id)
	if isMissing(err) || (err == nil && !r.finished()) {
		return nil
	}
	if err != nil {
		return err
	}
	k := store.NewKeptKey(r.job, r.State.Status, r.State.KeyUntil)
	if k == nil {
		return nil
	}
	k.ID = id
	return db.insertKeptKey(*k)
}

func (db *database) insertKeptKey(k store.KeptKey) error {
	encoded, err := cbor.Marshal(k)
	if err != nil {
		return err
	}
	return db.change(`INSERT OR REPLACE INTO kept_keys VALUES (?, ?, ?)`, k.ID[:], k.Key[:], encoded)
}

// keptRow is a row of the table kept_keys.
type keptRow struct {
	id     job.ID
	record []byte
}

// selectKept returns the kept keys that follow a WHERE. One that cannot be decoded has no time left.
func (db *database) selectKept(where string, args ...any) (keys []store.KeptKey, _ error) {
	if !db.hasKeptKeys {
		return nil, nil
	}
	columns := func(r *keptRow) []any { return []any{fixedBlob(r.id[:]), &r.record} }
	rows, err := selectAll(db, columns, `SELECT id, record FROM kept_keys WHERE `+where, args...)
	for _, row := range rows {
		k := store.KeptKey{ID: row.id}
		if db.decoder.Unmarshal(row.record, &k) != nil {
			k.Until = 0
		}
		keys = append(keys, k)
	}
	return keys, err
}

// holderOf returns the holder of an idempotency key, or store.ErrNotFound. latest is the key's latest job, or nil.
func (db *database) holderOf(key job.KeyHash, latest *record) (store.Holder, error) {
	if holder, held := latest.holder(); held {
		return holder, nil
	}
	kept, err := db.selectKept(`key_hash = ?`, key[:])
	switch {
	case err != nil:
		return store.Holder{}, err
	case len(kept) == 0 || kept[0].Until <= time.Now().UnixMilli():
		return store.Holder{}, store.ErrNotFound
	}
	return kept[0].Holder(), nil
}

// takeKeptKey deletes the kept key that a job takes over. An older job takes none.
func (db *database) takeKeptKey(key []byte, id job.ID) error {
	if !db.hasKeptKeys {
		return nil
	}
	return db.change(`DELETE FROM kept_keys WHERE key_hash = ? AND id <= ?`, key, id[:])
}

// KeptKeys implements store.KeyKeeper.
func (s *Store) KeptKeys(ctx context.Context) iter.Seq2[store.KeptKey, error] {
	return paged(ctx, s, func(db *database, last store.KeptKey) ([]store.KeptKey, error) {
		return db.selectKept(`id > ? ORDER BY id LIMIT ?`, last.ID[:], pageRows)
	})
}

// FreeKeys implements store.KeyKeeper.
func (s *Store) FreeKeys(ctx context.Context, ids []job.ID, match func(store.KeptKey) bool) ([]job.ID, error) {
	return write(ctx, s, false, func(db *database) (freed []job.ID, _ error) {
		for _, id := range ids {
			kept, err := db.selectKept(`id = ?`, id[:])
			if len(kept) > 0 && match(kept[0]) {
				freed = append(freed, id)
				err = errors.Join(err, db.change(`DELETE FROM kept_keys WHERE id = ?`, id[:]))
			}
			if err != nil {
				return nil, err
			}
		}
		return freed, nil
	})
}

// KeptKey implements store.KeyMover.
func (s *Store) KeptKey(ctx context.Context, id job.ID) (store.KeptKey, error) {
	return read(ctx, s, func(db *database) (store.KeptKey, error) {
		kept, err := db.selectKept(`id = ?`, id[:])
		if len(kept) == 0 {
			return store.KeptKey{}, cmp.Or(err, store.ErrNotFound)
		}
		return kept[0], err
	})
}

// ImportKeys implements store.KeyMover.
func (s *Store) ImportKeys(ctx context.Context, keys []store.KeptKey) error {
	if err := s.update(ctx, false, func(db *database) error { return db.change(createKeptKeys) }); err != nil {
		return err
	}
	return s.update(ctx, false, func(db *database) error {
		db.hasKeptKeys = true
		for _, k := range keys {
			found, err := db.number(`SELECT count(*) FROM jobs WHERE id = ? OR key_hash = ?`, k.ID[:], k.Key[:])
			if err != nil {
				return err
			}
			_, err = db.holderOf(k.Key, nil)
			if found == 0 && errors.Is(err, store.ErrNotFound) {
				err = db.insertKeptKey(k)
			}
			if err != nil && !errors.Is(err, store.ErrNotFound) {
				return err
			}
		}
		return nil
	})
}
