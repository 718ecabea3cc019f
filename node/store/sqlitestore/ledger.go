package sqlitestore

import (
	"context"
	"fmt"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func (db *database) appendLedgerEntry(r *record) error {
	sequence, err := db.nextSequence()
	if err != nil {
		return err
	}
	encoded, err := cbor.Marshal(job.NewLedgerEntry(r.job, r.State, sequence))
	if err != nil {
		return err
	}
	return db.change(`INSERT INTO ledger VALUES (?, ?, ?)`, bound(sequence), r.job.ID[:], encoded)
}

// Ledgered returns the number of entries appended since Open. It implements store.Ledger.
func (s *Store) Ledgered() uint64 { return s.ledgered.Load() }

// LedgerBatch returns the next batch to flush. It implements store.Ledger.
func (s *Store) LedgerBatch(ctx context.Context, limit int) ([]job.LedgerEntry, error) {
	return write(ctx, s, true, func(db *database) ([]job.LedgerEntry, error) {
		err := db.change(`
			UPDATE meta SET ledger_cut = (SELECT max(sequence) FROM (SELECT sequence FROM ledger ORDER BY sequence LIMIT ?))
			WHERE id = 1 AND ledger_cut = 0 AND EXISTS (SELECT 1 FROM ledger)`, limit)
		if err != nil {
			return nil, err
		}
		return selectAll(db, func(e *job.LedgerEntry) []any { return []any{cborBlob{db.decoder, e}, &e.Sequence} }, `
			SELECT record, sequence FROM ledger WHERE sequence <= (SELECT ledger_cut FROM meta WHERE id = 1) ORDER BY sequence`)
	})
}

// LedgerFlushed removes the current batch. It implements store.Ledger.
func (s *Store) LedgerFlushed(ctx context.Context, last job.Order) error {
	return s.update(ctx, false, func(db *database) error {
		n, err := db.changeCount(`UPDATE meta SET ledger_cut = 0 WHERE id = 1 AND ledger_cut = ? AND ledger_cut > 0`, bound(last))
		if err != nil {
			return err
		}
		if n == 0 {
			return store.ErrStale
		}
		if err := db.change(`UPDATE states SET flushed = 1 WHERE id IN (SELECT id FROM ledger WHERE sequence <= ?)`, bound(last)); err != nil {
			return err
		}
		return db.change(`DELETE FROM ledger WHERE sequence <= ?`, bound(last))
	})
}

// ClearFlushed deletes the jobs of all flushed entries. It implements store.Ledger.
func (s *Store) ClearFlushed(ctx context.Context) (int, error) {
	total, err := s.inChunks(ctx, math.MaxInt, func(db *database, n int) (int, error) {
		return db.removeFinished(`
			SELECT `+removalColumns+` FROM states INDEXED BY states_flushed CROSS JOIN jobs USING (id)
			WHERE flushed IS NOT NULL AND expires_at IS NOT NULL LIMIT ?`, n)
	})
	if err == nil && s.syncMode() {
		err = s.Sync(ctx)
	}
	return total, err
}

// cborBlob scans a BLOB of CBOR into a value.
type cborBlob struct {
	decoder cbor.DecMode
	into    any
}

// Scan implements sql.Scanner.
func (b cborBlob) Scan(value any) error {
	blob, _ := value.([]byte)
	if err := b.decoder.Unmarshal(blob, b.into); err != nil {
		return fmt.Errorf("%w: %T: %w", store.ErrCorrupt, b.into, err)
	}
	return nil
}
