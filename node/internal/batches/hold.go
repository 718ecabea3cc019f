package batches

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// spaceInterval is how often a line or a result that waits for space looks for it.
	spaceInterval = 250 * time.Millisecond
	// maxHold ends a hold whose lines may be gone. A line that is still there starts the next one.
	maxHold = time.Minute
)

// heldLines names the lines that one user has in a tenant queue.
type heldLines struct {
	lane job.Lane
	user string
}

// ReserveResult implements worker.Config.ReserveResult.
func (s *Service) ReserveResult(ctx context.Context, j *job.Job) (release func(), ok bool) {
	s.refreshUsage(ctx, false)
	release, err := s.usage.Reserve(s.Space(), j.Request.BatchLine.Batch, j.Request.UserID)
	if err != nil {
		s.hold(ctx, j)
	}
	return release, err == nil
}

// hold suspends a line and its user's other lines in the same tenant queue, so that they take no permits until there is space.
func (s *Service) hold(ctx context.Context, j *job.Job) {
	lines := heldLines{j.Lane(), j.Request.UserID}
	s.holdMu.Lock()
	defer s.holdMu.Unlock()
	ids := []job.ID{j.ID}
	if s.held[lines] == nil {
		ids = append(ids, s.queuedWith(ctx, j)...)
		go s.endHold(lines)
	}
	for _, id := range ids {
		s.Suspend(lines.lane, id, true)
	}
	s.held[lines] = append(s.held[lines], ids...)
}

// queuedWith returns the lines of a job's user in its tenant queue. It may miss some, which are then held at their permits.
func (s *Service) queuedWith(ctx context.Context, j *job.Job) (ids []job.ID) {
	for after := job.Order(0); ; {
		entries, err := s.Records.Lane(ctx, job.Calls, j.Lane(), after, maxOpen)
		if err != nil || len(entries) == 0 {
			return ids
		}
		for _, e := range entries {
			if j.Shared { // the queue has the lines of all users
				if other, err := s.Records.Get(ctx, e.ID); err != nil || other.Job.Request.UserID != j.Request.UserID {
					continue
				}
			}
			ids = append(ids, e.ID)
		}
		after = entries[len(entries)-1].Order
	}
}

// endHold resumes lines once their user has space. They stay suspended if the service stops first.
func (s *Service) endHold(lines heldLines) {
	ctx := s.driving
	for until := time.Now().Add(maxHold); time.Now().Before(until); {
		if !ctxtime.Sleep(ctx, spaceInterval) {
			return
		}
		s.refreshUsage(ctx, false)
		if s.usage.CheckLine(s.Space(), lines.user) == nil {
			break
		}
		if err := s.usage.Check(s.Space(), lines.user, 0); err != nil {
			if _, ok := s.holdLog.Allow(time.Minute); ok {
				s.Logger.WarnContext(ctx, "batch waits for space", "user_id", lines.user, "path", s.Path, "error", err)
			}
		}
	}
	s.holdMu.Lock()
	defer s.holdMu.Unlock()
	for _, id := range s.held[lines] {
		s.Suspend(lines.lane, id, false)
	}
	delete(s.held, lines)
}
