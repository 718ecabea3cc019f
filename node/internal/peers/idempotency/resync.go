package idempotency

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
)

const (
	// resyncInterval is the time between two checks for data loss in Valkey.
	resyncInterval = time.Second
	// maxResyncBackoff caps the wait after a failed pass. The wait starts at resyncInterval and doubles.
	maxResyncBackoff = time.Minute
)

// Resync writes the keys of all jobs with unfinished work to Valkey again. It makes one pass at the start, because the
// previous process may have died before its writes arrived, and another whenever Valkey may have lost data. After a loss it
// also writes the keys of the finished jobs that are within their minimum retention. It returns when ctx ends.
func (s *Shared) Resync(ctx context.Context) error {
	var repaired int64 // the losses that a complete pass has made up for
	resyncer{lost: s.Lost, publish: func(ctx context.Context) error {
		losses := s.Losses()
		err := s.Remind(ctx, s.snapshots(ctx, s.local.Left(ctx)))
		if err == nil && losses > repaired {
			err = s.Remind(ctx, s.snapshots(ctx, digests.Recent(ctx, s.local)))
		}
		if err == nil {
			repaired = losses
		}
		return err
	}}.run(ctx)
	return nil
}

// resyncer schedules the passes of Resync.
type resyncer struct {
	// lost reports whether Valkey may be missing keys. After an error the answer is unknown.
	lost func(context.Context) (bool, error)
	// publish makes one pass over the jobs.
	publish func(context.Context) error
}

// run loops until ctx ends. A failed pass starts again from the beginning, so that no store iterator stays open while Valkey
// is down. A pass is expensive, so repeated failures back off.
func (r resyncer) run(ctx context.Context) {
	var next time.Time
	var wait time.Duration
	due := true
	for range ctxtime.Rounds(ctx, resyncInterval) {
		lost, err := r.lost(ctx)
		if err != nil {
			continue // check again after the interval
		}
		due = due || lost
		if !due || time.Now().Before(next) {
			continue
		}
		if err := r.publish(ctx); err == nil {
			due, wait = false, 0
			continue
		}
		wait = backoff.Next(wait, resyncInterval, maxResyncBackoff)
		next = time.Now().Add(wait)
	}
}
