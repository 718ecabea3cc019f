package retention

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxCleanPause bounds the time between two sweeps of a Cleaner.
	maxCleanPause = 10 * time.Minute
	// cleanBatch and cleanBatchBytes limit one write, which delays the writes of new jobs.
	cleanBatch      = 64
	cleanBatchBytes = 1 << 20
	// cleanPauseFactor is how many times as long as a write the Cleaner then waits.
	cleanPauseFactor = 4
)

// CleanerStore is the store of a Cleaner.
type CleanerStore interface {
	store.Indexer
	store.CredentialRemover
}

// Cleaner removes the credentials of the completed jobs in the history. It finds them by their digests, so a new job
// needs no index entry, and the jobs of earlier releases and of other nodes need no special case.
type Cleaner struct {
	Store CleanerStore
	// MinAge is History.MinAge.
	MinAge time.Duration
	// Remove is the argument of store.CredentialRemover.RemoveCredentials.
	Remove func(*job.Request) bool
	// Scheduler has the lock that a redelivery holds from its check of the credentials until the webhook is pending.
	Scheduler interface {
		TryLock(id job.ID) bool
		Unlock(id job.ID)
	}
	// Changed is called with the jobs that may have lost credentials. It may be nil.
	Changed func([]job.ID)
	Logger  *slog.Logger
}

// Run sweeps until ctx ends, and returns nil.
func (c *Cleaner) Run(ctx context.Context) error {
	for {
		began := time.Now()
		err := c.sweep(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrFull) { // the store reports a full disk
			c.Logger.Warn("removing the credentials of completed jobs failed", "error", err)
		}
		if !ctxtime.Sleep(ctx, min(max(minCountPause, countPauseFactor*time.Since(began)), maxCleanPause)) {
			return nil
		}
	}
}

func (c *Cleaner) sweep(ctx context.Context) (err error) {
	var ids []job.ID
	var bytes int64
	readErr := eachInHistory(ctx, c.Store, c.MinAge, func(d store.Digest) bool {
		if d.Cleaned || d.KeptAsFailed() {
			return true
		}
		ids, bytes = append(ids, d.ID), bytes+d.Bytes
		if len(ids) == cleanBatch || bytes >= cleanBatchBytes {
			began := time.Now()
			err = c.clean(ctx, ids)
			ids, bytes = ids[:0], 0
			ctxtime.Sleep(ctx, cleanPauseFactor*time.Since(began))
		}
		return err == nil
	})
	return cmp.Or(err, readErr, c.clean(ctx, ids))
}

// clean removes the credentials of some jobs. It leaves a locked job to the next sweep.
func (c *Cleaner) clean(ctx context.Context, ids []job.ID) error {
	var locked []job.ID
	for _, id := range ids {
		if c.Scheduler.TryLock(id) {
			locked = append(locked, id)
		}
	}
	if len(locked) == 0 {
		return nil
	}
	var removed atomic.Bool
	err := c.Store.RemoveCredentials(ctx, locked, func(r *job.Request) bool {
		changed := c.Remove(r)
		removed.CompareAndSwap(false, changed)
		return changed
	})
	if removed.Load() && c.Changed != nil {
		c.Changed(locked)
	}
	for _, id := range locked {
		c.Scheduler.Unlock(id)
	}
	return err
}
