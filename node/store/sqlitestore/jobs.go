package sqlitestore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

const (
	// maxListScan is how many jobs one List call scans in addition to the query's limit.
	maxListScan = 1000
	// maxListBytes is how many body bytes one List call reads before it ends the page.
	maxListBytes = 4 << 20
	// maxListSkip is how many queued jobs one List call skips in a search for ended ones. Writes wait meanwhile.
	maxListSkip = 10_000
)

// Insert adds a job at the tail of its tenant queue. It implements store.Jobs.
func (s *Store) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	return s.insert(ctx, record{job: j}, d)
}

// InsertBegun adds a job and starts its first attempt. It implements store.Jobs.
func (s *Store) InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error) {
	first := s.db.newAttempt(openattempt.First(j, startedAt))
	return s.insert(ctx, record{job: j, Open: first}, d)
}

// InsertDelayed adds a job to the retry schedule. It implements store.Delayer.
func (s *Store) InsertDelayed(ctx context.Context, j *job.Job, dueAt int64, d store.Durability) (store.Inserted, error) {
	return s.insert(ctx, record{job: j, State: job.State{DueAt: dueAt}}, d)
}

func (s *Store) insert(ctx context.Context, r record, d store.Durability) (store.Inserted, error) {
	durability := store.Flush
	if s.syncMode() && !r.job.EndsWithClient() || d == store.Sync { // a restart cancels a job that ends with its client
		durability = store.Sync
	}
	got, err := write(ctx, s, false, func(db *database) (got store.Inserted, err error) {
		got.Durability = durability
		if got.Holder, err = db.rival(r.job); got.Holder != nil || err != nil {
			return got, err
		}
		if s.Full() {
			return got, store.ErrFull
		}
		if r.State.DueAt == 0 {
			if err := db.enqueue(&r); err != nil {
				return got, err
			}
		}
		got.Entry = job.Entry{Lane: r.job.Lane(), Order: r.State.Order, ID: r.job.ID}
		return got, db.create(&r, r.job.RedriveOf.IsZero())
	})
	if err != nil {
		return got, err
	}
	bulk.TicketOf(ctx).Leave(bulk.Store)
	if durability == store.Sync {
		if err := s.Sync(ctx); err != nil {
			return store.Inserted{}, err
		}
	}
	return got, nil
}

// rival returns the job that has j's idempotency key, or nil. A redrive takes no key and has no rival.
func (db *database) rival(j *job.Job) (*store.Holder, error) {
	if !j.RedriveOf.IsZero() {
		return nil, nil //nolint:nilnil // the key is not needed
	}
	holder, err := db.findKey(j.Request.Key())
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil //nolint:nilnil // the key is free
	}
	return &holder, err
}

// Find returns the job that has an idempotency key. It implements store.Jobs.
func (s *Store) Find(ctx context.Context, key job.KeyHash) (store.Holder, error) {
	return s.find(ctx, func(db *database) (store.Holder, error) {
		holder, _, err := db.findHash(key)
		return holder, err
	})
}

// FindKey is like Find, but also finds a migrated job, of whose key only the hash is known. It implements store.KeyFinder.
func (s *Store) FindKey(ctx context.Context, key job.Key) (store.Holder, error) {
	return s.find(ctx, func(db *database) (store.Holder, error) { return db.findKey(key) })
}

// find returns a holder once the holder is as durable as a new job, because the caller acknowledges it to a client.
func (s *Store) find(ctx context.Context, lookup func(*database) (store.Holder, error)) (store.Holder, error) {
	holder, err := read(ctx, s, lookup)
	switch {
	case err != nil:
		return store.Holder{}, err
	case s.syncMode():
		return holder, s.Sync(ctx)
	default:
		return holder, context.Cause(s.failed)
	}
}

func (db *database) findKey(key job.Key) (store.Holder, error) {
	holder, _, err := db.findHash(key.Hash())
	if key.Hashed || !errors.Is(err, store.ErrNotFound) {
		return holder, err
	}
	holder, userID, err := db.findHash(job.Key{Name: key.WireHash(), Hashed: true}.Hash())
	if err == nil && key.Scope == job.ScopeUser && userID != key.UserID { // "a:b" with "c" has the wire hash of "a" with "b:c"
		return store.Holder{}, store.ErrNotFound
	}
	return holder, err
}

func (db *database) findHash(key job.KeyHash) (h store.Holder, userID string, err error) {
	err = db.get([]any{fixedBlob(h.ID[:]), fixedBlob(h.Payload[:]), &userID}, `
		SELECT id, payload_hash, user_id FROM jobs JOIN states USING (id)
		WHERE key_hash = ? AND (expires_at IS NULL OR expires_at > ?)`, key[:], time.Now().UnixMilli())
	return h, userID, err
}

// Get returns a snapshot of a job. It implements store.Jobs.
func (s *Store) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	r, err := read(ctx, s, func(db *database) (*record, error) { return db.load(id) })
	if err != nil {
		return job.Snapshot{}, err
	}
	return r.snapshot(), nil
}

// Payload returns the full response body of a job. It implements store.Jobs.
func (s *Store) Payload(ctx context.Context, id job.ID) ([]byte, error) {
	return read(ctx, s, func(db *database) ([]byte, error) {
		r, err := db.load(id)
		if err != nil {
			return nil, err
		}
		body, err := db.payload(id)
		if err == nil && body == nil && r.State.Result != nil {
			body = r.State.Result.Body
		}
		return body, err
	})
}

// List returns a page of jobs in descending order of their IDs. It implements store.Jobs.
func (s *Store) List(ctx context.Context, q store.Query) (page store.Page, err error) {
	scan := q.Limit + maxListScan
	found, err := read(ctx, s, func(db *database) (candidates, error) { return db.listCandidates(q, scan+1) })
	if err != nil {
		return store.Page{}, err
	}
	page.Next = found.next
	size := 0
	for i, id := range found.ids {
		if i > 0 && (len(page.Jobs) >= q.Limit || i == scan || size >= maxListBytes) {
			page.Next = found.ids[i-1]
			break
		}
		x, err := s.Get(ctx, id)
		if isMissing(err) {
			continue
		}
		if err != nil {
			return store.Page{}, err
		}
		size += len(x.Job.Request.Body) + listing.TextBytes(x.Job)
		if x.State.Result != nil {
			size += len(x.State.Result.Body)
		}
		if q.Matches(x) {
			page.Jobs = append(page.Jobs, x)
		}
	}
	return page, nil
}

// candidates are the jobs that may match a query, newest first.
type candidates struct {
	ids  []job.ID
	next job.ID // where maxListSkip has ended the search, or zero
}

func (db *database) listCandidates(q store.Query, limit int) (c candidates, err error) {
	bound := q.UpperBound()
	before := bound[:]
	if bound.IsZero() {
		before = bytes.Repeat([]byte{0xff}, len(q.Before)+1) // sorts after every ID
	}
	from, args := `FROM jobs WHERE id < ?`, []any{before}
	if q.UserID != "" {
		from, args = from+` AND user_id = ?`, append(args, q.UserID)
	}
	if listing.OnlyEnded(q) {
		err = db.get([]any{fixedBlob(c.next[:])}, `SELECT id `+from+` ORDER BY id DESC LIMIT 1 OFFSET ?`, append(args, maxListSkip)...)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return c, err
		}
		from += ` AND id >= ? AND (SELECT line FROM states WHERE states.id = jobs.id) IS NOT ?`
		args = append(args, c.next[:], int64(job.Calls))
	}
	c.ids, err = selectAll(db, idColumn, `SELECT id `+from+` ORDER BY id DESC LIMIT ?`, append(args, limit)...)
	return c, err
}
