package sqlitestore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

const (
	// maxListScan is how many jobs one List call scans in addition to the query's limit.
	maxListScan = 1000
	// maxListBytes is how many body bytes one List call reads before it ends the page.
	maxListBytes = 4 << 20
	// maxListSkip is how many digests one List call reads. Writes wait meanwhile.
	maxListSkip = 20_000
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
		former, err := db.rival(r.job)
		if err != nil {
			return got, err
		}
		holder, err := db.holderOf(r.job.Request.Key().Hash(), former)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return got, err
		}
		if err == nil && r.job.HasKey() && holder.Excludes(r.job) {
			got.Holder = &holder
			return got, nil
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
		if err := db.markRerun(former, r.job.ID); err != nil {
			return got, err
		}
		if err := db.markOriginal(r.job); err != nil {
			return got, err
		}
		return got, db.create(&r, r.job.HasKey())
	})
	if err != nil {
		return got, err
	}
	caller.Numbered(ctx)
	if durability == store.Sync {
		if err := s.Sync(ctx); err != nil {
			return store.Inserted{}, err
		}
	}
	return got, nil
}

// rival returns the latest job with j's idempotency key, or nil if there is none or j takes no key.
func (db *database) rival(j *job.Job) (*record, error) {
	if !j.HasKey() {
		return nil, nil //nolint:nilnil // the key is not needed
	}
	r, err := db.findKey(j.Request.Key())
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil //nolint:nilnil // no job has the key
	}
	return r, err
}

// holder reports whether a job still holds its idempotency key. r may be nil.
func (r *record) holder() (_ store.Holder, held bool) {
	if r == nil {
		return store.Holder{}, false
	}
	hold := r.snapshot().KeyHold(time.Now().UnixMilli())
	h := store.Holder{ID: r.job.ID, Payload: r.payload}
	if hold == job.KeyHeldForRepeats {
		h.OnlyRepeats, h.Fingerprint = true, r.job.Request.Fingerprint()
	}
	return h, hold != job.KeyFree
}

// markRerun records that holder has taken the idempotency key of a job, if that makes it the job's redrive. r may be nil.
func (db *database) markRerun(r *record, holder job.ID) error {
	if r == nil || !keyclaim.Reruns(holder, r.job.ID, r.snapshot()) {
		return nil
	}
	r.State.RedrivenAs = holder
	return db.save(r)
}

// markOriginal sets State.RedrivenAs in the original of a rerun.
func (db *database) markOriginal(j *job.Job) error {
	if j.RedriveOf.IsZero() {
		return nil
	}
	original, err := db.load(j.RedriveOf)
	switch {
	case isMissing(err):
		return nil // it has just expired or was deleted
	case err != nil:
		return err
	case original.peer != "", !original.State.Phase().Ended():
		return nil // such a job must not change
	}
	original.State.RedrivenAs = j.ID
	return db.save(original)
}

// Find returns the job that has an idempotency key. It implements store.Jobs.
func (s *Store) Find(ctx context.Context, key job.KeyHash) (store.Holder, error) {
	return s.find(ctx, key, func(db *database) (*record, error) { return db.findHash(key) })
}

// FindKey is like Find, but also finds a migrated job, of whose key only the hash is known. It implements store.KeyFinder.
func (s *Store) FindKey(ctx context.Context, key job.Key) (store.Holder, error) {
	return s.find(ctx, key.Hash(), func(db *database) (*record, error) { return db.findKey(key) })
}

// find returns a holder once the holder is as durable as a new job, because the caller acknowledges it to a client.
func (s *Store) find(
	ctx context.Context, key job.KeyHash, lookup func(*database) (*record, error),
) (store.Holder, error) {
	holder, err := read(ctx, s, func(db *database) (store.Holder, error) {
		latest, err := lookup(db)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return store.Holder{}, err
		}
		return db.holderOf(key, latest)
	})
	switch {
	case err != nil:
		return store.Holder{}, err
	case s.syncMode():
		return holder, s.Sync(ctx)
	default:
		return holder, context.Cause(s.failed)
	}
}

func (db *database) findKey(key job.Key) (*record, error) {
	r, err := db.findHash(key.Hash())
	if key.Hashed || !errors.Is(err, store.ErrNotFound) {
		return r, err
	}
	r, err = db.findHash(job.Key{Name: key.WireHash(), Hashed: true}.Hash())
	if err == nil && key.Scope == job.ScopeUser && r.job.Request.UserID != key.UserID { // "a:b" with "c" has the wire hash of "a" with "b:c"
		return nil, store.ErrNotFound
	}
	return r, err
}

func (db *database) findHash(key job.KeyHash) (*record, error) {
	var h store.Holder
	err := db.get([]any{fixedBlob(h.ID[:]), fixedBlob(h.Payload[:])}, `SELECT id, payload_hash FROM jobs WHERE key_hash = ?`, key[:])
	if err != nil {
		return nil, err
	}
	r, err := db.load(h.ID)
	if err == nil {
		r.payload = h.Payload
	}
	return r, err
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
	found, err := read(ctx, s, func(db *database) (candidates, error) { return db.listCandidates(q) })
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
	next job.ID // where the search has ended early, or zero
}

func (db *database) listCandidates(q store.Query) (c candidates, err error) {
	bound := q.UpperBound()
	before := bound[:]
	if bound.IsZero() {
		before = bytes.Repeat([]byte{0xff}, len(q.Before)+1) // sorts after every ID
	}
	from, args := `states INDEXED BY states_digests WHERE id < ?`, []any{before}
	switch {
	case q.UserID != "" && q.Hints.Group != "":
		group := job.HashGroup(q.UserID, q.Hints.Group)
		from, args = `grouped CROSS JOIN states USING (id) WHERE id < ? AND group_hash = ?`, append(args, group[:])
	case q.UserID != "":
		from, args = `jobs CROSS JOIN states INDEXED BY states_digests USING (id) WHERE id < ? AND user_id = ?`, append(args, q.UserID)
	case listing.OnlyBacklog(q):
		from = `(SELECT id, NULL AS digest FROM states INDEXED BY states_unfinished WHERE line IS NOT NULL UNION ALL
			SELECT id, NULL FROM states INDEXED BY states_offered WHERE peer IS NOT NULL) WHERE id < ?`
	}
	for read, chunk := 0, q.Limit+1; read < maxListSkip; chunk = maxListScan {
		rows, err := selectAll(db, digestColumns, `SELECT id, digest FROM `+from+` ORDER BY id DESC LIMIT ?`, append(args, chunk)...)
		for _, row := range rows {
			if row.mayMatch(&q) {
				c.ids = append(c.ids, row.id)
			}
		}
		if err != nil || len(rows) < chunk {
			return candidates{ids: c.ids}, err
		}
		read += chunk
		c.next = rows[chunk-1].id
		if args[0] = c.next[:]; len(c.ids) > q.Limit {
			break
		}
	}
	return c, nil
}
