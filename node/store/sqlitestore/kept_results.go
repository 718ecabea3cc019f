package sqlitestore

import (
	"context"
	"os"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// CutResults implements store.ResultKeeper.
func (s *Store) CutResults(ctx context.Context, bytes int64) (cut int, _ error) {
	for id, err := range paged(ctx, s, func(db *database, last job.ID) ([]job.ID, error) {
		return selectAll(db, idColumn, `SELECT id FROM payloads WHERE id > ? ORDER BY id LIMIT ?`, last[:], pageRows)
	}) {
		if err != nil || bytes <= 0 {
			return cut, err
		}
		size, err := write(ctx, s, false, func(db *database) (int64, error) {
			r, err := db.load(id)
			if err != nil {
				return 0, err
			}
			if r.Webhook.State != job.WebhookDelivered || r.State.Result == nil {
				return 0, store.ErrStale
			}
			return r.State.Result.Length, db.setPayload(id, nil)
		})
		if err == nil {
			cut++
			bytes -= size
		} else if !store.MovedOn(err) {
			return cut, err
		}
	}
	return cut, nil
}

// ResultBytes implements store.ResultKeeper. It counts the states of all jobs, which are small without a result.
func (s *Store) ResultBytes(ctx context.Context) (int64, error) {
	return read(ctx, s, func(db *database) (int64, error) {
		return db.number(`SELECT (SELECT coalesce(sum(length(body)), 0) FROM payloads) +
			(SELECT coalesce(sum(length(record)), 0) FROM states)`)
	})
}

// ReusableBytes returns the size of the file's free pages. The file never shrinks, so the volume does not report them.
func (s *Store) ReusableBytes() int64 {
	info, err := os.Stat(s.options.Path)
	if err != nil {
		return 0
	}
	return max(info.Size()-s.bytes.Load(), 0)
}
