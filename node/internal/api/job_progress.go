package api

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// progressOf returns the progress of a job, and the snapshot to which it applies.
func (h *handler) progressOf(ctx context.Context, s job.Snapshot) (job.Snapshot, progress.View) {
	if h.Live == nil {
		return s, progress.View{}
	}
	var live progress.Live
	if !s.State.Phase().Ended() {
		live = h.Live(s.Job)
		if s.State.Open() && live.Attempt.Number == 0 { // the attempt may have ended since s was read
			if later, err := h.Jobs.Get(ctx, s.Job.ID); err == nil {
				s = later
			}
		}
	}
	return s, progress.Of(s, live, time.Now())
}
