package routes

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// leftoverWorkers is how many jobs CancelLeftovers handles at once, so that their cancellations share disk syncs.
const leftoverWorkers = 64

// CancelLeftovers cancels the attached jobs that the previous process left for the targets of the current routes. The worker never
// sends such a job, but each would use up a permit and so delay the request with which its client tries again.
func (s *Service) CancelLeftovers(ctx context.Context) {
	targets := make(map[string]bool)
	for _, route := range s.Routes() {
		targets[route.Target()] = true
	}
	if len(targets) == 0 {
		return
	}
	var group errgroup.Group
	group.SetLimit(leftoverWorkers)
	visit := func(lane job.Lane, id job.ID, err error) bool {
		leftover := targets[lane.Target] && id.Time().UnixMilli() < s.created.UnixMilli()
		if err == nil && leftover {
			group.Go(func() error { s.cancelLeftover(ctx, id); return nil })
		}
		return err == nil && ctx.Err() == nil // the worker cancels the jobs that an error hides
	}
	for e, err := range s.cfg.Store.Waiting(ctx, job.Calls) {
		if !visit(e.Lane, e.ID, err) {
			break
		}
	}
	for d, err := range s.cfg.Store.Pending(ctx) {
		if !visit(d.Lane, d.ID, err) {
			break
		}
	}
	_ = group.Wait() // no function returns an error
}

func (s *Service) cancelLeftover(ctx context.Context, id job.ID) {
	if snapshot, err := s.cfg.Store.Get(ctx, id); err == nil && snapshot.Job.EndsWithClient() {
		s.cancel(ctx, id, job.ReasonCancelled)
	}
}
