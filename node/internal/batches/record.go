package batches

import (
	"context"
	"crypto/sha256"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The user IDs of records. No client can name them, because a user ID must not contain a NUL.
const (
	headersUser = "\x00headers"
	partsUser   = "\x00parts"
)

// unsentURL is the URL of a job that is never sent.
const unsentURL = "http://unsent.invalid/"

// Records is the node's job store, with the operations that records need.
type Records struct {
	store.Store
	// Delayer, Importer and Deleter are the store's optional interfaces. Without all three, no file or batch can be made.
	Delayer  store.Delayer
	Importer handoff.Importer
	Deleter  store.Deleter
	// Delayed counts the store's delayed jobs.
	Delayed *atomic.Int64
	// Changed is called with the jobs that Importer or Deleter has changed. It may be nil.
	Changed func(ctx context.Context, ids []job.ID)
	// Copy returns a job from its replicated copy, or store.ErrNotFound. It is nil without replication.
	Copy func(ctx context.Context, id job.ID) (job.Snapshot, error)
}

// recordID returns the ID of the record with the given key.
func recordID(key job.Key) job.ID {
	const timeBytes = 6
	id, sum := job.FirstRecordID(), key.Hash()
	copy(id[timeBytes:], sum[:])
	return id
}

// newRecord returns a record. owner selects the node to which a handoff sends it.
func newRecord(key job.Key, owner string, body []byte) *job.Job {
	now := time.Now().UnixMilli()
	return &job.Job{ID: recordID(key), CreatedAt: now, Deadline: now, Request: job.Request{
		UserID: key.UserID, KeyName: key.Name, RecordOwner: owner, Method: "GET", URL: unsentURL, Body: body,
	}}
}

// finished returns a record as a finished job that expires at until.
func finished(j *job.Job, until time.Time) store.Handed {
	return store.Handed{Job: j, State: job.State{Status: job.Completed, EndedAt: j.CreatedAt, ExpiresAt: until.UnixMilli()}}
}

func (r *Records) check() error {
	if r.Delayer == nil || r.Importer == nil || r.Deleter == nil {
		return fault.New(fault.Invalid, "batches need a store with the methods InsertDelayed, Import and Delete")
	}
	return nil
}

// put stores finished jobs, and returns once they are on disk. It leaves a job that exists as it is.
func (r *Records) put(ctx context.Context, jobs ...store.Handed) error {
	if err := r.check(); err != nil {
		return err
	}
	ids := make([]job.ID, len(jobs))
	for i, h := range jobs {
		ids[i] = h.Job.ID
	}
	ctx = context.WithoutCancel(ctx) // a write that is abandoned may still be applied, and would have no copy
	_, err := r.Importer.Import(ctx, jobs)
	if r.Changed != nil {
		r.Changed(ctx, ids)
	}
	return err
}

// remove deletes the finished jobs that have the given keys.
func (r *Records) remove(ctx context.Context, keys ...job.Key) error {
	var ids []job.ID
	for _, key := range keys {
		switch holder, err := r.Find(ctx, key.Hash()); {
		case err == nil:
			ids = append(ids, holder.ID)
		case !store.MovedOn(err):
			return err
		}
	}
	if len(ids) == 0 || r.Deleter == nil {
		return nil
	}
	err := r.Deleter.Delete(ctx, ids)
	if r.Changed != nil {
		r.Changed(ctx, ids)
	}
	return err
}

// byKey returns the job that has an idempotency key, or store.ErrNotFound.
func (r *Records) byKey(ctx context.Context, key job.Key) (job.Snapshot, error) {
	holder, err := r.Find(ctx, key.Hash())
	if err != nil {
		return job.Snapshot{}, err
	}
	return r.Get(ctx, holder.ID)
}

// park stores a record as a delayed job, unless the record exists. The job's deadline ends it just before it would be sent.
func (r *Records) park(ctx context.Context, j *job.Job, until time.Time) error {
	j.Deadline, j.Request.ExecuteAfter = until.UnixMilli(), until.UnixMilli()+1
	r.Delayed.Add(1)
	got, err := r.Delayer.InsertDelayed(context.WithoutCancel(ctx), j, j.Request.ExecuteAfter, store.Sync)
	if err != nil || got.Holder != nil {
		r.Delayed.Add(-1)
	}
	return err
}

// unpark finishes a record that park has stored, and replaces its job with that of s.
func (r *Records) unpark(ctx context.Context, s job.Snapshot, keep time.Duration) error {
	next, _ := s.State.Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: keep.Milliseconds()})
	_, err := r.Finish(context.WithoutCancel(ctx), store.Finish{Job: s.Job, Next: next, ReplaceJob: true})
	if err == nil {
		r.Delayed.Add(-1)
	}
	return err
}

// idBytes is the size of the random or hashed part of an object's ID.
const idBytes = 12

// hashParts returns a hash of strings, none of which contains a NUL.
func hashParts(parts ...string) []byte {
	h := sha256.New()
	for _, part := range parts {
		h.Write(append([]byte(part), 0))
	}
	return h.Sum(nil)[:idBytes]
}
