package sqlitestore

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// overrideRecord is the stored form of store.Override.
type overrideRecord struct {
	Paused        bool    `cbor:"1,keyasint,omitempty"`
	RPS           float64 `cbor:"2,keyasint,omitempty"`
	MaxConcurrent int     `cbor:"3,keyasint,omitempty"`
	LimitsUntil   int64   `cbor:"4,keyasint,omitempty"`
	SetAt         int64   `cbor:"5,keyasint,omitempty"`
	Scope         string  `cbor:"6,keyasint,omitempty"`
}

// Override sets, replaces or deletes the override for a host. It implements store.Overrides.
func (s *Store) Override(ctx context.Context, host string, o store.Override) error {
	return s.update(ctx, s.syncMode(), func(db *database) error {
		if o.Empty() {
			return db.change(`DELETE FROM overrides WHERE host = ?`, host)
		}
		encoded, err := cbor.Marshal(overrideRecord(o))
		if err != nil {
			return err
		}
		return db.change(`INSERT OR REPLACE INTO overrides VALUES (?, ?)`, host, encoded)
	})
}

// Overrides returns all overrides by host. It implements store.Overrides.
func (s *Store) Overrides(ctx context.Context, now time.Time) (map[string]store.Override, error) {
	type row struct {
		host   string
		record overrideRecord
	}
	rows, err := read(ctx, s, func(db *database) ([]row, error) {
		return selectAll(db, func(r *row) []any { return []any{&r.host, cborBlob{db.decoder, &r.record}} }, `SELECT host, record FROM overrides`)
	})
	if err != nil {
		return nil, err
	}
	all := make(map[string]store.Override)
	for _, r := range rows {
		if o := store.Override(r.record).At(now); !o.Empty() {
			all[r.host] = o
		}
	}
	return all, nil
}
