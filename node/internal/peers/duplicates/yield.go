package duplicates

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// preferred returns the twin to which a job must yield, if there is one. Of two jobs that could both yield, the older one does.
func (s *Service) preferred(c candidate, twins []twin) (best twin, found bool) {
	for _, t := range twins {
		order := cmp.Or(bytes.Compare(t.ID[:], c.ID[:]), cmp.Compare(t.Moves, c.moves), cmp.Compare(t.node, s.SelfID))
		switch {
		case t.Ended:
			return t, true
		case t.Parked && t.ID != c.ID: // it may be waiting for this very job
		case t.ID == c.ID && t.Moves < c.moves: // what a handoff has left behind
		case order > 0 || !t.MayYield:
			best, found = t, true
		}
	}
	return best, found
}

func (s *Service) find(id job.ID) (candidate, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c, ok := s.yielding[id]
	return c, ok
}

// yield suspends a job, or extends its suspension.
func (s *Service) yield(c candidate, to twin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.yielding[c.ID]; !ok {
		s.Logger.Info("job waits for the result of its duplicate", "job_id", c.ID, "duplicate", to.ID, "member", to.node)
		s.Suspend(c.lane, c.ID, true)
	}
	c.until = time.Now().Add(patience)
	s.yielding[c.ID] = c
}

func (s *Service) resume(c candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.yielding, c.ID)
	s.Suspend(c.lane, c.ID, false)
}

// follow ends the jobs whose twins have ended, and resumes those that have none left.
func (s *Service) follow(ctx context.Context, q query) {
	twins, _ := s.ask(ctx, q, append(s.Peers.PeerIDs(), s.SelfID))
	for i, c := range q.Jobs {
		local, err := s.Store.Get(ctx, c.ID) // the job may have left, or may be inherited and not stored yet
		switch t, found := s.preferred(c, twins[i]); {
		case local.State.Phase().Ended(), err == nil && t.Ended && s.copyResult(ctx, c.ID, t):
			s.resume(c)
		case err == nil && found:
			s.yield(c, t)
		case time.Now().After(c.until):
			s.resume(c)
		}
	}
}

func (s *Service) hasEnded(ctx context.Context, id job.ID) bool {
	local, err := s.Store.Get(ctx, id)
	return err == nil && local.State.Phase().Ended()
}

// copyResult ends a job as its twin has ended. It returns false if that must be tried again.
func (s *Service) copyResult(ctx context.Context, id job.ID, t twin) bool {
	state, err := s.stateOf(ctx, t)
	if err != nil || !state.Phase().Ended() {
		return false
	}
	var payload []byte
	if state.Result != nil && state.Result.Truncated {
		if payload, err = s.payloadOf(ctx, t); err != nil {
			return false
		}
		if len(payload) <= len(state.Result.Body) { // only the start is left
			payload = nil
		}
	}
	end := job.End{Status: state.Status, At: time.Now().UnixMilli(), Keep: state.MinExpiry() - state.EndedAt, Reason: state.Reason, Result: state.Result}
	return s.Finish(ctx, id, end, payload) == nil && s.hasEnded(ctx, id)
}

// Cancel cancels a job. If the job yields, Cancel cancels its twin, which decides the outcome of both.
func (s *Service) Cancel(ctx context.Context, id job.ID) (job.Snapshot, error) {
	if local, err := s.Store.Get(ctx, id); err != nil || local.State.Phase().Ended() || !s.yields(ctx, id) {
		return s.CancelLocal(ctx, id)
	}
	if c, ok := s.find(id); ok {
		s.follow(ctx, query{Jobs: []candidate{c}, Cancel: true})
	}
	if !s.hasEnded(ctx, id) {
		detail := "job " + id.String() + " has a duplicate on another node, which is not cancelled yet"
		return job.Snapshot{}, &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
	}
	return s.CancelLocal(ctx, id)
}
