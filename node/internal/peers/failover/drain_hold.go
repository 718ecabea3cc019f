package failover

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// HoldForDrain suspends a job or webhook that has a permit, if the drain is about to move it. It reports whether it did. Each region
// applies a target's limits separately, so two that work off one backlog would send twice as much.
func (s *Service) HoldForDrain(ctx context.Context, q *queue.Queue, lane job.Lane, id job.ID) bool {
	if !s.handingOff.Load() {
		return false
	}
	stored, err := s.Store.Get(ctx, id)
	if err != nil || stored.Job.IsRecord() || stored.Job.Request.Withheld != nil {
		return false
	}
	h, r := store.NewHanded(stored, nil), s.Records.of(s.Region)
	if s.endsHere(h) || s.drainObstacle(ctx, r, needsOfWork(h), lane.Target) != "" {
		return false
	}
	s.leavingMu.Lock()
	defer s.leavingMu.Unlock()
	if !s.handingOff.Load() {
		return false
	}
	s.leaving.Add(q, lane, id)
	return true
}

// setHandingOff turns HoldForDrain on or off. It ends the present suspensions, because their jobs may have met an obstacle since.
func (s *Service) setHandingOff(on bool) {
	s.leavingMu.Lock()
	defer s.leavingMu.Unlock()
	s.handingOff.Store(on)
	s.leaving.Release(func(job.ID) bool { return false })
}
