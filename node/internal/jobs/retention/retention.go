// Package retention deletes finished jobs before they expire, if the store needs their room.
//
// A job stays for its minimum retention, and then as history (job.History). History (history.go) deletes the oldest
// completed jobs, and then the oldest failed ones, until three conditions hold:
//
//   - About MaxCompleted completed jobs of this node remain, and as many that other nodes have handed over.
//   - The history takes at most half of the store's limit.
//   - A tenth of that limit is free for new jobs.
//
// The history counts neither in db_bytes nor in the advised rate. The retention of a job whose webhook has failed
// counts from the webhook's last attempt.
//
// A deleted job leaves its idempotency key (kept_keys.go). A repeat then gets job_gone, a plain call through a route
// gets 409, and a model call runs again, because its client needs the response. The kept keys may fill a quarter of the
// store's limit, so 1 GB keeps a day of 15 jobs a second. Beyond that, or if new jobs need their room, the oldest are
// freed with a warning.
//
// Cleaner (credentials.go) removes what the API shows as redacted from the URLs and headers of completed jobs, within
// about 10 minutes of their entering the history. It keeps Idempotency-Key, signatures such as X-Hub-Signature-256, and
// the hashes that recognize a repeat and its caller. With AQUIFER_COMPLETED_TTL_SECONDS, a job has no history, and
// keeps its credentials until it expires.
package retention

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// A sweep reads every finished job, so the pause after it is pauseFactor times its duration, and at least minPause.
	pauseFactor = 20
	minPause    = 5 * time.Second
	// deleteBatch is how many jobs are deleted at once.
	deleteBatch = 256
)

// Store lists and deletes the jobs that have ended and have no pending webhook.
type Store interface {
	store.Deleter
	Finished(ctx context.Context) iter.Seq2[store.Handed, error]
}

// Sweeper deletes the jobs that have outlived the current retention while the store is full. A job's expiry is stored when the
// job ends, so a lowered retention would otherwise free no space until the old one has passed.
type Sweeper struct {
	Store Store
	Full  func() bool
	// CompletedTTL and FailedTTL are the retentions that the operator has set. Zero deletes nothing.
	CompletedTTL, FailedTTL time.Duration
	// Changed updates the copies of jobs that may have been deleted. It may be nil.
	Changed func(context.Context, []job.ID)
	Logger  *slog.Logger
}

// Run sweeps until ctx ends, and returns nil.
func (s *Sweeper) Run(ctx context.Context) error {
	for pause := minPause; ctxtime.Sleep(ctx, pause); {
		began := time.Now()
		switch n, err := s.sweepIfFull(ctx); {
		case err != nil && ctx.Err() == nil:
			s.Logger.Error("applying the retention to a full store failed", "error", err)
		case n > 0:
			s.Logger.Info("the store is full; deleted the jobs that are older than the current retention", "jobs", n)
		}
		pause = max(minPause, pauseFactor*time.Since(began))
	}
	return nil
}

func (s *Sweeper) sweepIfFull(ctx context.Context) (deleted int, _ error) {
	if !s.Full() {
		return 0, nil
	}
	var ids []job.ID
	for h, err := range s.Store.Finished(ctx) {
		if err != nil {
			return deleted, err
		}
		if s.outlived(h) && !slices.Contains(ids, h.Job.ID) { // a job that changes during the scan may be listed twice
			ids = append(ids, h.Job.ID)
		}
		if len(ids) == deleteBatch {
			if err := s.remove(ctx, ids); err != nil {
				return deleted, err
			}
			deleted, ids = deleted+len(ids), nil
		}
	}
	return deleted + len(ids), s.remove(ctx, ids)
}

func (s *Sweeper) outlived(h store.Handed) bool {
	if h.Job.IsRecord() || h.Job.Request.BatchLine != nil { // a batch has its own retention
		return false
	}
	if h.Job.Request.Group != "" { // a job after its group may have extended its retention
		return false
	}
	ttl := s.CompletedTTL
	if h.State.Status == job.Failed || h.Webhook.State.Owable() {
		ttl = s.FailedTTL
	}
	return ttl > 0 && time.Since(time.UnixMilli(max(h.State.EndedAt, h.Webhook.FailedAt))) >= ttl
}

func (s *Sweeper) remove(ctx context.Context, ids []job.ID) error {
	if s.Changed != nil {
		defer s.Changed(ctx, ids)
	}
	return s.Store.Delete(ctx, ids)
}
