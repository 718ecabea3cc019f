package sqlitestore

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

var _ store.Indexer = (*Store)(nil)

// addDigestColumn adds the column with the listing.Digest of each ended job, unless the file has it. The column is one zero
// byte for a queued job, and NULL for one that v0.12.0 or an earlier release has stored. Those ignore it.
func (db *database) addDigestColumn() error {
	found, err := db.number(`SELECT count(*) FROM pragma_table_info('states') WHERE name = 'digest'`)
	if err != nil || found == 1 {
		return err
	}
	return db.exec(`ALTER TABLE states ADD COLUMN digest BLOB; CREATE INDEX states_digests ON states (id, digest);`)
}

// digestOf returns the value of that column.
func digestOf(r *record) []byte {
	if !r.State.Status.Ended() {
		return []byte{0}
	}
	return listing.AppendDigest(nil, r.snapshot())
}

// digestRow is a job's ID and its column digest.
type digestRow struct {
	id     job.ID
	digest []byte
}

func digestColumns(r *digestRow) []any { return []any{fixedBlob(r.id[:]), &r.digest} }

// mayMatch returns false only for a job that does not meet a query.
func (r *digestRow) mayMatch(q *store.Query) bool {
	if d := listing.Digest(r.digest); d.Valid() {
		return d.MayMatch(q)
	}
	return r.digest == nil || !listing.OnlyEnded(*q)
}

// Digests implements store.Indexer.
func (s *Store) Digests(ctx context.Context) iter.Seq2[store.Digest, error] {
	rows := paged(ctx, s, func(db *database, last digestRow) ([]digestRow, error) {
		return selectAll(db, digestColumns, `
			SELECT id, digest FROM states INDEXED BY states_digests WHERE id > ? AND digest IS NOT x'00' ORDER BY id LIMIT ?`,
			last.id[:], pageRows)
	})
	return func(yield func(store.Digest, error) bool) {
		now := time.Now().UnixMilli()
		for row, err := range rows {
			if err == nil && row.digest == nil {
				var r *record
				if r, err = read(ctx, s, func(db *database) (*record, error) { return db.load(row.id) }); err == nil {
					row.digest = digestOf(r)
				}
			}
			if err != nil && !isMissing(err) {
				yield(store.Digest{}, err)
				return
			}
			if !listing.Digest(row.digest).Valid() {
				continue
			}
			d := listing.Digest(row.digest).Decode(row.id)
			if (d.ExpiresAt > now || d.Webhook == job.WebhookPending) && !yield(d, nil) {
				return
			}
		}
	}
}

// DiskBytes implements store.Indexer.
func (*Store) DiskBytes(context.Context, job.ID, job.ID) (int64, error) { return -1, nil }

// Reclaim implements store.Indexer. SQLite reuses the pages of a deleted job at once.
func (*Store) Reclaim(context.Context, job.ID, job.ID) error { return nil }
