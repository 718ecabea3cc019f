package worker

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// MaxCrashes is the number of process crashes during a job's attempts after which the job fails.
const MaxCrashes = 3

// quarantine is a one-slot semaphore for jobs that one more process crash would fail. A crash counts against every job in
// flight, because the cause is unknown. Running these suspects one at a time ensures that a job that keeps crashing the process
// does not fail other suspects with it. Other jobs run normally.
//
// A job keeps its target's slot while it waits here, so a target with many suspects receives them one by one.
type quarantine chan struct{}

func newQuarantine() quarantine { return make(quarantine, 1) }

// suspect reports whether one more crash would fail the job.
func suspect(s job.State) bool { return s.Crashes >= MaxCrashes-1 }

// enter blocks until the quarantine is free, ctx ends or the job's deadline (Unix ms) passes. In the last two cases the job
// will not be sent. The caller must call leave afterwards.
func (q quarantine) enter(ctx context.Context, deadline int64) (leave func()) {
	late := time.NewTimer(time.Until(time.UnixMilli(deadline)))
	defer late.Stop()
	select {
	case q <- struct{}{}:
		return func() { <-q }
	case <-late.C:
	case <-ctx.Done():
	}
	return func() {}
}
