package sqlitestore

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
)

// Judge is a dry run of Adopt. It implements store.HandOff.
func (s *Store) Judge(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	// The sender deletes a job whose verdict is Held, so the local copy must be on disk.
	return write(ctx, s, true, func(db *database) ([]store.Adoption, error) { return db.judgeAll(work) })
}

func (db *database) judgeAll(work []store.Handed) ([]store.Adoption, error) {
	list := make([]store.Adoption, len(work))
	ids := make(map[job.ID]bool) // adopted earlier in this batch
	owners := make(map[job.KeyHash]job.Snapshot)
	for i, h := range work {
		v, err := db.judge(h)
		if v == store.Adopted && ids[h.Job.ID] {
			v = store.Unsettled
		} else if v == store.Adopted {
			v, _, err = db.claimKey(h.Snapshot(), owners)
		}
		switch {
		case errors.Is(err, store.ErrCorrupt): // the version of the local copy is unknown
			v = store.Unsettled
		case err != nil:
			return nil, err
		case v == store.Adopted:
			ids[h.Job.ID] = true
		}
		list[i].Verdict = v
	}
	return list, nil
}

// judge returns the verdict for one job, ignoring its idempotency key.
func (db *database) judge(h store.Handed) (store.Verdict, error) {
	left, err := db.number(`SELECT moves FROM tombstones WHERE id = ?`, h.Job.ID[:])
	if err != nil {
		return 0, err
	}
	here, err := db.loadEvenIfExpired(h.Job.ID)
	if errors.Is(err, store.ErrNotFound) {
		here = new(record)
	} else if err != nil {
		return 0, err
	}
	v := store.Weigh(h.Job.Moves, here.job, here.peer != "", int(left))
	if v == store.Unsettled && h.Line() == job.Deliveries && here.finished() {
		v = store.Adopted // a redelivery that a client requested at another node replaces the finished copy
	}
	return v, nil
}

// claimKey reports whether an incoming job gets its idempotency key. Its verdict is Adopted or Taken. owners has the
// jobs of the batch that get their keys and are not stored yet. It may be nil.
func (db *database) claimKey(in job.Snapshot, owners map[job.KeyHash]job.Snapshot) (store.Verdict, bool, error) {
	if !in.Job.HasKey() {
		return store.Adopted, false, nil
	}
	hash := in.Job.Request.Key().Hash()
	rival, taken := owners[hash]
	if !taken {
		r, err := db.rival(in.Job)
		if errors.Is(err, store.ErrCorrupt) {
			return store.Taken, false, nil
		}
		if err != nil {
			return 0, false, err
		}
		if taken = r != nil && r.job.ID != in.Job.ID; taken {
			rival = r.snapshot()
		}
	}
	verdict, takes := store.Adopted, true
	if taken {
		verdict, takes = keyclaim.Decide(in, rival)
	}
	if takes && owners != nil {
		owners[hash] = in
	}
	return verdict, takes, nil
}

// Adopt inserts jobs from another store. It implements store.HandOff.
func (s *Store) Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	return write(ctx, s, true, func(db *database) ([]store.Adoption, error) {
		if s.Full() {
			return nil, store.ErrFull
		}
		list, err := db.judgeAll(work)
		for i := 0; i < len(list) && err == nil; i++ {
			if list[i].Verdict == store.Adopted {
				list[i].Entry, err = db.createCopy(work[i])
			}
		}
		return list, err
	})
}

// createCopy stores a job from another store and returns its queue entry. Queued work goes to the tail of its tenant queue.
func (db *database) createCopy(h store.Handed) (job.Entry, error) {
	_, ownsKey, err := db.claimKey(h.Snapshot(), nil)
	if err != nil {
		return job.Entry{}, err
	}
	r := &record{job: h.Job, State: h.State, Webhook: h.Webhook}
	r.State.Order, r.Webhook.Order = 0, 0
	if !r.finished() && h.DueAt() == 0 {
		if err := db.enqueue(r); err != nil {
			return job.Entry{}, err
		}
	}
	if err := db.setPayload(h.Job.ID, h.Payload); err != nil {
		return job.Entry{}, err
	}
	switch rival, _ := db.rival(h.Job); { // claimKey has handled the error
	case rival == nil:
	case ownsKey:
		err = db.markRerun(rival, h.Job.ID)
	default:
		err = db.markRerun(r, rival.job.ID)
	}
	return r.position().entry, errors.Join(err, db.create(r, ownsKey))
}

// Import stores copies of finished jobs from another store's Finished, in one step that is on disk when it returns. It returns how
// many copies were new, or store.ErrFull at once if the disk is full.
//
// A copy keeps its expiry and enters neither the webhook queue nor the ledger. It takes its idempotency key as keyclaim.Decide says.
func (s *Store) Import(ctx context.Context, copies []store.Handed) (int, error) {
	return write(ctx, s, true, func(db *database) (added int, err error) {
		if s.Full() {
			return 0, store.ErrFull
		}
		for _, h := range copies {
			wanted, err := db.wantsCopy(h.Job)
			if wanted {
				added++
				err = db.importCopy(h)
			}
			if err != nil {
				return 0, err
			}
		}
		return added, nil
	})
}

// importCopy stores a job, with its idempotency key unless another job keeps that key.
func (db *database) importCopy(h store.Handed) error {
	_, err := db.createCopy(h)
	return err
}

// wantsCopy reports whether to import the copy of a finished job. An existing job wins over the copy, unless the job is offered
// and the copy's Moves proves that a peer adopted and finished it.
func (db *database) wantsCopy(j *job.Job) (bool, error) {
	switch here, err := db.loadEvenIfExpired(j.ID); {
	case isMissing(err):
		return errors.Is(err, store.ErrNotFound), nil
	case err != nil:
		return false, err
	default:
		return here.peer != "" && j.Moves > here.job.Moves, nil
	}
}
