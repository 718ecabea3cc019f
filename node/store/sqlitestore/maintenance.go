package sqlitestore

import (
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Left iterates over the jobs with remaining work. It implements store.Upkeep. It reads them in ID order, so a job that moves
// between a queue and the retry schedule is neither missed nor repeated.
func (s *Store) Left(ctx context.Context) iter.Seq2[job.ID, error] {
	return paged(ctx, s, func(db *database, last job.ID) ([]job.ID, error) {
		return selectAll(db, idColumn, `
			SELECT id FROM states INDEXED BY states_unfinished WHERE line IS NOT NULL AND id > ? ORDER BY id LIMIT ?`, last[:], pageRows)
	})
}

// Interrupted returns the attempts that an earlier process left open. It implements store.Upkeep.
func (s *Store) Interrupted(ctx context.Context) ([]store.Interrupted, error) {
	return read(ctx, s, func(db *database) (list []store.Interrupted, err error) {
		ids, err := selectAll(db, idColumn, `SELECT id FROM states INDEXED BY states_open WHERE attempt_run <> ?`, db.run)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			r, err := db.load(id)
			if isMissing(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			list = append(list, store.Interrupted{
				Entry: job.Entry{Lane: r.job.Lane(), Order: r.State.Order, ID: id}, Attempt: r.Open.Number, StartedAt: r.Open.StartedAt,
			})
		}
		return list, nil
	})
}

// Expire deletes expired jobs. It implements store.Upkeep. It also deletes expired tombstones and region pins.
func (s *Store) Expire(ctx context.Context, now time.Time, limit int) (int, error) {
	for _, query := range []string{
		`DELETE FROM tombstones WHERE id IN (SELECT id FROM tombstones WHERE expires_at < ? LIMIT ?)`,
		`DELETE FROM pins WHERE key_hash IN (SELECT key_hash FROM pins WHERE expires_at <= ? LIMIT ?)`,
	} {
		_, err := s.inChunks(ctx, math.MaxInt, func(db *database, n int) (int, error) { return db.changeCount(query, now.UnixMilli(), n) })
		if err != nil {
			return 0, err
		}
	}
	return s.inChunks(ctx, limit, func(db *database, n int) (int, error) {
		return db.removeFinished(`
			SELECT `+removalColumns+` FROM states CROSS JOIN jobs USING (id)
			WHERE expires_at <= ? ORDER BY expires_at LIMIT ?`, now.UnixMilli(), n)
	})
}

// Delete deletes finished jobs before they expire. It implements store.Deleter.
func (s *Store) Delete(ctx context.Context, ids []job.ID) error {
	return s.deleteEarly(ctx, ids, func(*database, job.ID) error { return nil })
}

// deleteEarly is Delete. It calls before for each job, in the transaction that deletes the job.
func (s *Store) deleteEarly(ctx context.Context, ids []job.ID, before func(*database, job.ID) error) error {
	const perTransaction = 32 // keeps the WAL small if the jobs are large
	for chunk := range slices.Chunk(ids, perTransaction) {
		_, err := write(ctx, s, false, func(db *database) (n int, err error) {
			for i := 0; i < len(chunk) && err == nil; i++ {
				if err := before(db, chunk[i]); err != nil {
					return 0, err
				}
				n, err = db.removeFinished(`
					SELECT `+removalColumns+` FROM states CROSS JOIN jobs USING (id) WHERE id = ? AND expires_at IS NOT NULL`, chunk[i][:])
			}
			return n, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// inChunks deletes up to limit rows and returns their number. Each call of remove deletes up to n rows in its own transaction.
func (s *Store) inChunks(ctx context.Context, limit int, remove func(db *database, n int) (int, error)) (total int, err error) {
	for total < limit {
		n := min(limit-total, pageRows)
		removed, err := write(ctx, s, false, func(db *database) (int, error) { return remove(db, n) })
		if total += removed; err != nil || removed == 0 {
			return total, err
		}
	}
	return total, nil
}

// removalColumns are the columns that a query for removeFinished must select.
const removalColumns = `id, moves, length(jobs.record) + length(states.record) +
	coalesce((SELECT length(body) FROM payloads WHERE payloads.id = jobs.id), 0)`

// removeFinished deletes the jobs that a query selects, up to removalBytes, and returns their number. An adopted job leaves a
// tombstone, because its sender may send the job again.
func (db *database) removeFinished(query string, args ...any) (int, error) {
	type removal struct {
		id           job.ID
		moves, bytes int
	}
	jobs, err := selectAll(db, func(r *removal) []any { return []any{fixedBlob(r.id[:]), &r.moves, &r.bytes} }, query, args...)
	if err != nil {
		return 0, err
	}
	bytes := 0
	for i, r := range jobs {
		if err := db.remove(r.id, r.moves); err != nil {
			return 0, err
		}
		if bytes += r.bytes; bytes >= removalBytes {
			return i + 1, nil
		}
	}
	return len(jobs), nil
}

// Identity returns a random number that identifies this store and survives restarts.
func (s *Store) Identity(ctx context.Context) (uint64, error) {
	n, err := read(ctx, s, func(db *database) (int64, error) { return db.number(`SELECT identity FROM meta WHERE id = 1`) })
	return uint64(n), err
}
