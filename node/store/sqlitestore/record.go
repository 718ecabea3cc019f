package sqlitestore

import (
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// record is a job as the tables jobs and states hold it. The exported fields are the CBOR in states.record.
type record struct {
	job     *job.Job
	peer    string          // the peer that the job is offered to, or empty
	payload job.PayloadHash // set only by findHash

	State   job.State   `cbor:"1,keyasint"`
	Webhook job.Webhook `cbor:"2,keyasint,omitzero"`
	Open    *attempt    `cbor:"3,keyasint,omitempty"` // nil if no attempt is open
}

// attempt is an attempt whose outcome is not recorded yet.
type attempt struct {
	attemptStart
	Run int64 `cbor:"3,keyasint"` // database.run of the process that opened the attempt
}

// attemptStart is the stored form of openattempt.Record.
type attemptStart struct {
	Number    int   `cbor:"1,keyasint"`
	StartedAt int64 `cbor:"2,keyasint"` // Unix ms
	Direct    bool  `cbor:"4,keyasint,omitempty"`
	Unqueued  bool  `cbor:"5,keyasint,omitempty"`
}

// newAttempt returns an attempt that this process has opened.
func (db *database) newAttempt(r openattempt.Record) *attempt {
	return &attempt{attemptStart: attemptStart(r), Run: db.run}
}

func (r *record) snapshot() job.Snapshot {
	s := job.Snapshot{Job: r.job, State: r.State, Webhook: r.Webhook}
	if r.Open != nil {
		s.State = openattempt.Record(r.Open.attemptStart).Apply(s.State)
	}
	return s
}

// tried returns the number of attempts that have begun.
func (r *record) tried() int { return r.snapshot().State.Tried }

// finished reports whether the job has ended and has no pending webhook.
func (r *record) finished() bool {
	return r.State.Phase().Ended() && r.Webhook.State != job.WebhookPending
}

// position is where a job's remaining work waits: in its tenant queue if the entry has an Order, or else in the retry schedule.
type position struct {
	line  job.Line
	entry job.Entry
	dueAt int64
}

// position returns the zero position for a job that is finished or offered. A job that started without queueing has neither an
// Order nor a due time.
func (r *record) position() position {
	if r.finished() || r.peer != "" {
		return position{}
	}
	h := store.Handed{Job: r.job, State: r.State, Webhook: r.Webhook}
	p := position{line: h.Line(), entry: h.Place(), dueAt: h.DueAt()}
	if r.Open != nil && r.Open.Unqueued {
		p.entry.Order = 0
	}
	return p
}

// queuedAt reports whether e is the job's current entry in a queue of the given kind.
func (r *record) queuedAt(line job.Line, e job.Entry) bool {
	return e.Order != 0 && r.position() == position{line: line, entry: e}
}

// enqueue puts the remaining work at the tail of its tenant queue.
func (db *database) enqueue(r *record) error {
	order, err := db.nextSequence()
	if r.State.Phase().Ended() {
		r.Webhook.Order, r.Webhook.DueAt = order, 0
	} else {
		r.State.Order, r.State.DueAt = order, 0
	}
	return err
}

func (db *database) nextSequence() (job.Order, error) {
	if err := db.change(`UPDATE meta SET last_sequence = last_sequence + 1 WHERE id = 1`); err != nil {
		return 0, err
	}
	n, err := db.number(`SELECT last_sequence FROM meta WHERE id = 1`)
	return job.Order(n), err
}

// load returns a job, or store.ErrNotFound if the job does not exist or has expired.
func (db *database) load(id job.ID) (*record, error) {
	r, err := db.loadEvenIfExpired(id)
	if err == nil && r.finished() && r.State.ExpiresAt <= time.Now().UnixMilli() {
		return nil, store.ErrNotFound
	}
	return r, err
}

func (db *database) loadEvenIfExpired(id job.ID) (*record, error) {
	r := &record{job: new(job.Job)}
	var request, state []byte
	err := db.get([]any{&request, &state, &r.peer},
		`SELECT jobs.record, states.record, coalesce(peer, '') FROM jobs JOIN states USING (id) WHERE id = ?`, id[:])
	if err == nil {
		if err = errors.Join(db.decoder.Unmarshal(request, r.job), db.decoder.Unmarshal(state, r)); err != nil {
			err = fmt.Errorf("%w: job %s: %w", store.ErrCorrupt, id, err)
		}
	}
	if errors.Is(err, store.ErrCorrupt) && !db.corrupt[id] {
		db.corrupt[id] = true
		db.corruptCount.Add(1)
		db.logger.Error("skipping a corrupt record", "job_id", id, "error", err)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// create stores a job in place of any job with the same ID. If ownsKey is set, the job takes its idempotency key from any
// other job that still has it.
func (db *database) create(r *record, ownsKey bool) error {
	j := r.job
	encoded, err := cbor.Marshal(j)
	if err != nil {
		return err
	}
	var key []byte
	ownsKey = ownsKey && !j.Request.Attached // no client knows the random key of an attached job
	if ownsKey {
		hash := j.Request.Key().Hash()
		key = hash[:]
		if err := db.change(`UPDATE jobs SET key_hash = NULL WHERE key_hash = ?`, key); err != nil {
			return err
		}
		if err := db.takeKeptKey(key, j.ID); err != nil {
			return err
		}
	}
	payload := j.Request.Payload()
	err = db.change(`INSERT OR REPLACE INTO jobs VALUES (?, ?, ?, ?, ?, ?)`,
		j.ID[:], j.Request.UserID, nullUnless(ownsKey, key), payload[:], j.Moves, encoded)
	if err != nil {
		return err
	}
	if err := db.indexOrdered(j, !r.State.Phase().Ended()); err != nil {
		return err
	}
	if err := db.indexGroups(j); err != nil {
		return err
	}
	return db.save(r)
}

// save writes a job's state. It derives every indexed column from the record, so the indexes cannot disagree with the record.
func (db *database) save(r *record) error {
	encoded, err := cbor.Marshal(r)
	if err != nil {
		return err
	}
	p := r.position()
	var run int64
	if r.Open != nil {
		run = r.Open.Run
	}
	return db.change(`
		INSERT INTO states (id, line, target, tenant, sequence, due_at, tried, deadline, expires_at, attempt_run, peer, record, digest)
		VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13)
		ON CONFLICT (id) DO UPDATE SET line = ?2, target = ?3, tenant = ?4, sequence = ?5, due_at = ?6, tried = ?7, deadline = ?8,
			expires_at = ?9, attempt_run = ?10, peer = ?11, record = ?12, digest = ?13`,
		r.job.ID[:], nullIfZero(int64(p.line)), p.entry.Lane.Target, p.entry.Lane.Tenant[:],
		nullIfZero(int64(p.entry.Order)), nullIfZero(p.dueAt), r.State.Tried,
		nullUnless(p.line == job.Calls && r.Open == nil, r.job.Deadline), nullUnless(r.finished(), r.State.ExpiresAt),
		nullIfZero(run), nullIfZero(r.peer), encoded, digestOf(r))
}

func nullUnless[T any](valid bool, v T) sql.Null[T] { return sql.Null[T]{V: v, Valid: valid} }

func nullIfZero[T comparable](v T) sql.Null[T] {
	var zero T
	return nullUnless(v != zero, v)
}

// payload returns the full response body of a job, or nil.
func (db *database) payload(id job.ID) (body []byte, err error) {
	if err = db.get([]any{&body}, `SELECT body FROM payloads WHERE id = ?`, id[:]); errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	return body, err
}

// setPayload stores the full response body of a job. An empty body deletes it.
func (db *database) setPayload(id job.ID, body []byte) error {
	if len(body) == 0 {
		return db.change(`DELETE FROM payloads WHERE id = ?`, id[:])
	}
	return db.change(`INSERT OR REPLACE INTO payloads VALUES (?, ?)`, id[:], body)
}

// remove deletes a job. If moves is positive, it leaves a tombstone with that version.
func (db *database) remove(id job.ID, moves int) error {
	for _, query := range []string{
		`DELETE FROM jobs WHERE id = ?`, `DELETE FROM states WHERE id = ?`, `DELETE FROM payloads WHERE id = ?`,
		`DELETE FROM grouped WHERE id = ?`,
	} {
		if err := db.change(query, id[:]); err != nil {
			return err
		}
	}
	if moves == 0 {
		return nil
	}
	return db.change(`INSERT OR REPLACE INTO tombstones VALUES (?, ?, ?)`, id[:], moves, time.Now().Add(store.LeftFor).UnixMilli())
}
