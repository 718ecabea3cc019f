package replication

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A holder has a copy of each finished job for as long as the store has the job, and then of its kept key.

// keptKeyField is authenticated with the record of a kept key.
const keptKeyField = "kept key"

// historyPauseFactor is how many times as long as a batch of the history the pass then waits.
const historyPauseFactor = 3

// copyHistory updates the copies of all jobs without work left. Those that hold an idempotency key come first, because
// a repeat would run again without them. The others follow at a limited rate.
func (r *Replicator) copyHistory(ctx context.Context) error {
	now := time.Now().UnixMilli()
	if err := r.updateAll(ctx, r.finishedJobs(ctx, now, true), new(atomic.Int64)); err != nil {
		return err
	}
	keptKeys := func(yield func(job.ID, error) bool) {
		digests.KeptKeys(ctx, r.cfg.Local)(func(k store.KeptKey, err error) bool { return yield(k.ID, err) })
	}
	if err := r.updateAll(ctx, keptKeys, new(atomic.Int64)); err != nil {
		return err
	}
	return r.updateAll(ctx, paced(ctx, r.finishedJobs(ctx, now, false)), new(atomic.Int64))
}

// finishedJobs iterates over the jobs without work left that hold an idempotency key at a time, or over the others.
func (r *Replicator) finishedJobs(ctx context.Context, now int64, withKey bool) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		for d, err := range digests.All(ctx, r.cfg.Local) {
			wanted := d.Webhook != job.WebhookPending && (d.KeyUntil > now) == withKey
			if (wanted || err != nil) && !yield(d.ID, err) {
				return
			}
		}
	}
}

// paced pauses after each batch of IDs.
func paced(ctx context.Context, ids iter.Seq2[job.ID, error]) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		n, began := 0, time.Now()
		for id, err := range ids {
			if !yield(id, err) {
				return
			}
			if n++; n%batchJobs == 0 {
				ctxtime.Sleep(ctx, historyPauseFactor*time.Since(began))
				began = time.Now()
			}
		}
	}
}

// readKeptKey returns the write for a job that the store lacks: the record of its kept key, or else a deletion.
func (r *Replicator) readKeptKey(ctx context.Context, id job.ID) (Write, error) {
	mover, ok := r.cfg.Local.(store.KeyMover)
	if !ok {
		return Write{Op: OpDelete, ID: id}, nil
	}
	k, err := mover.KeptKey(ctx, id)
	keep := k.Until - time.Now().UnixMilli()
	switch {
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrCorrupt), err == nil && keep <= 0:
		return Write{Op: OpDelete, ID: id}, nil
	case err != nil:
		return Write{}, err
	case r.shared != nil:
		record, err := r.codec.recordOf(&k, time.Now().UnixMilli())
		return Write{Op: OpDelete, ID: id, history: record}, err
	}
	state, err := r.codec.marshal(id, keptKeyField, &k)
	return Write{Op: OpPut, ID: id, Keep: keep, Key: KeyName(k.Key), State: state}, err
}

// Keys returns a KeyKeeper whose changes reach the copies.
func (r *Replicator) Keys(local store.KeyKeeper) store.KeyKeeper { return keyKeeper{local, r} }

type keyKeeper struct {
	store.KeyKeeper
	r *Replicator
}

func (k keyKeeper) Evict(ctx context.Context, ids []job.ID) error {
	defer k.r.MarkChanged(ids)
	return k.KeyKeeper.Evict(ctx, ids)
}

func (k keyKeeper) FreeKeys(ctx context.Context, ids []job.ID, match func(store.KeptKey) bool) ([]job.ID, error) {
	freed, err := k.KeyKeeper.FreeKeys(ctx, ids, match)
	k.r.MarkChanged(freed)
	return freed, err
}
