package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Getter is the subset of Jobs that reads one job.
type Getter interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
}

// MovedOn reports whether err means that a job is no longer in the state that the caller expected. The job has changed, no longer
// exists or is corrupt.
func MovedOn(err error) bool {
	return errors.Is(err, ErrStale) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt)
}

// Final reports whether err is permanent, so that the caller must not retry the operation. That is the case if MovedOn reports
// true or the store is closed.
func Final(err error) bool { return MovedOn(err) || errors.Is(err, ErrClosed) }

// Joiner is the subset of Store that TakeBack needs to undo the start of an attempt.
type Joiner interface {
	Getter
	Join(ctx context.Context, id job.ID) error
}

// TakeBack undoes the start of a job's open attempt by calling Join. It resolves an ambiguous error as Certain does.
func TakeBack(ctx context.Context, jobs Joiner, id job.ID) error {
	return Certain(ctx, jobs, id,
		func(ctx context.Context) error { return jobs.Join(ctx, id) },
		func(s job.Snapshot) bool { return !s.State.Open() })
}

// rereadInterval is the longest time that Certain waits before it retries a failed read.
const rereadInterval = time.Second

// Certain applies a change to a job and determines whether the change took effect. A write can return an error although it was
// applied. After such an error, Certain reads the job and calls made, which reports whether the snapshot shows the change.
//
// Certain returns nil if the change took effect, and otherwise the error from change. The outcome remains unknown only if the
// store has failed or is closed, the job is corrupt, or ctx ends while reads fail. Canceling ctx does not cancel change, because
// an abandoned write may still be applied.
func Certain(
	ctx context.Context, jobs Getter, id job.ID, change func(context.Context) error, made func(job.Snapshot) bool,
) error {
	detached := context.WithoutCancel(ctx)
	err := change(detached)
	if err == nil || MovedOn(err) || errors.Is(err, ErrFailed) {
		return err
	}
	s, readErr := jobs.Get(detached, id)
	for readErr != nil && !errors.Is(readErr, ErrNotFound) && !errors.Is(readErr, ErrClosed) && !errors.Is(readErr, ErrCorrupt) &&
		ctxtime.Sleep(ctx, backoff.Jitter(rereadInterval, rand.Float64())) {
		s, readErr = jobs.Get(detached, id)
	}
	switch {
	case readErr == nil && made(s):
		return nil
	case readErr == nil, errors.Is(readErr, ErrNotFound):
		return err
	default:
		return errors.Join(err, readErr)
	}
}
