package sqlitestore

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

var _ store.Grouper = (*Store)(nil)

// createGrouped adds the index of groups. follows is 0 for a member, and 1 for a job after the group. Earlier releases
// ignore the table, so the schema keeps its version.
const createGrouped = `CREATE TABLE IF NOT EXISTS grouped (
	id BLOB, follows INTEGER, group_hash BLOB NOT NULL, key_prefix INTEGER NOT NULL, deadline INTEGER NOT NULL,
	PRIMARY KEY (id, follows)) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS grouped_by_group ON grouped (group_hash, id);
CREATE INDEX IF NOT EXISTS grouped_members ON grouped (group_hash, id) WHERE follows = 0;`

// indexGroups adds a job to the index of groups.
func (db *database) indexGroups(j *job.Job) error {
	r := &j.Request
	for follows, name := range [...]string{r.Group, r.After} {
		if name == "" {
			continue
		}
		group := job.HashGroup(r.UserID, name)
		err := db.change(`INSERT OR REPLACE INTO grouped VALUES (?, ?, ?, ?, ?)`,
			j.ID[:], follows, group[:], int64(r.Key().Hash().Prefix()), j.Deadline) //nolint:gosec // all bits are kept
		if err != nil {
			return err
		}
	}
	return nil
}

// Members implements store.Grouper.
func (s *Store) Members(ctx context.Context, group job.GroupHash) ([]store.GroupMember, error) {
	type row struct {
		digestRow
		key, deadline int64
	}
	rows, err := read(ctx, s, func(db *database) ([]row, error) {
		columns := func(r *row) []any { return append(digestColumns(&r.digestRow), &r.key, &r.deadline) }
		return selectAll(db, columns, `
			SELECT id, digest, key_prefix, grouped.deadline
			FROM grouped INDEXED BY grouped_members CROSS JOIN states USING (id)
			WHERE group_hash = ? AND follows = 0 ORDER BY id`, group[:])
	})
	members := make([]store.GroupMember, len(rows))
	for i, r := range rows {
		m := &members[i]
		m.ID, m.Key, m.Deadline = r.id, uint64(r.key), r.deadline //nolint:gosec // all bits are kept
		if d := listing.Digest(r.digest); d.Valid() {
			m.Digest = d.Decode(r.id)
		}
	}
	return members, err
}

// FollowersOf implements store.Grouper.
func (s *Store) FollowersOf(ctx context.Context, group job.GroupHash) ([]job.ID, error) {
	return read(ctx, s, func(db *database) ([]job.ID, error) {
		return selectAll(db, idColumn,
			`SELECT id FROM grouped WHERE group_hash = ? AND follows = 1 ORDER BY id`, group[:])
	})
}

// Followers implements store.Grouper.
func (s *Store) Followers(ctx context.Context) iter.Seq2[job.ID, error] {
	return paged(ctx, s, func(db *database, last job.ID) ([]job.ID, error) {
		return selectAll(db, idColumn, `
			SELECT id FROM grouped CROSS JOIN states USING (id)
			WHERE id > ? AND follows = 1 AND digest = x'00' ORDER BY id LIMIT ?`, last[:], pageRows)
	})
}

// Retain implements store.Grouper.
func (s *Store) Retain(ctx context.Context, ids []job.ID, until time.Time) error {
	return s.update(ctx, false, func(db *database) error {
		for _, id := range ids {
			r, err := db.loadEvenIfExpired(id)
			if err == nil && r.peer == "" && r.State.Status.Ended() {
				r.State = r.State.RetainedUntil(until.UnixMilli())
				err = db.save(r)
			}
			if err != nil && !isMissing(err) {
				return err
			}
		}
		return nil
	})
}
