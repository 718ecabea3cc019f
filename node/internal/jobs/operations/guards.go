package operations

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// sweepWait is how long reads wait for a sweep. They then show the jobs that it has yet to cancel as queued.
const sweepWait = 2 * time.Second

// Cancels reports whether a job that is about to start must be cancelled instead.
func (s *Service) Cancels(ctx context.Context, now job.Snapshot) bool {
	switch {
	case now.Job.Request.Web:
		return false // it has come to this node, and its client is waiting
	case now.Job.Request.BatchLine != nil:
		s.Await(ctx) // the line may be later than a deletion of its user, whose sweep ends the batch
	default:
		s.cfg.Table.Await(ctx)
	}
	return s.effectOn(now).cancelledAt != 0
}

// DropsWebhook reports whether a webhook that is about to be sent must be dropped instead.
func (s *Service) DropsWebhook(ctx context.Context, id job.ID) bool {
	if s.cfg.Table.Wait() == fleetstate.NoWait && s.index.empty() {
		return false
	}
	now, err := s.cfg.Jobs.Get(ctx, id)
	switch {
	case err != nil:
		return false // the delivery reads the job too, and handles the error
	case now.Job.Voided(now.State):
		return false // it sends nothing, and its client's retry waits for it
	}
	s.cfg.Table.Await(ctx)
	return s.effectOn(now).droppedAt != 0
}

// Redelivering exempts a job's webhook from the operations so far. Call it before the webhook is pending again.
func (s *Service) Redelivering(ctx context.Context, id job.ID) {
	if s.index.empty() {
		return
	}
	now, err := s.cfg.Jobs.Get(ctx, id)
	if err != nil {
		return // the redelivery fails too
	}
	exemption := fleetstate.Record{Kind: redeliveryKind, Key: id.String(), Scope: fanout.Fleet}
	for _, op := range s.index.covering(now.Job) {
		if op.Request.Action == DropWebhooks {
			exemption.Time, exemption.Expires = op.order, max(exemption.Expires, op.Expires)
		}
	}
	if exemption.Expires != 0 {
		s.cfg.Table.Put(exemption)
	}
}

// Arrived is called for a job that has come from another node or from a copy. It does not block.
func (s *Service) Arrived(j *job.Job) {
	if len(s.index.covering(j)) == 0 && len(s.deletionsOfOwner(j)) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrived[j.ID] = true
	s.wake()
}

// Await returns once the store matches the operations of all nodes that respond, but waits only briefly for a sweep.
func (s *Service) Await(ctx context.Context) {
	s.cfg.Table.Await(ctx)
	if s.index.empty() {
		return
	}
	s.mu.Lock()
	swept, deadline := s.swept, s.sweepDeadline
	s.mu.Unlock()
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	chans.Await(ctx, swept)
}

// ApplyToCopy returns the copy of a job that no node has, as the operations leave it, or false if they delete it.
func (s *Service) ApplyToCopy(copied job.Snapshot) (job.Snapshot, bool) {
	e := s.effectOn(copied)
	return e.applyTo(copied), !e.deleted && !s.cfg.HasTombstone(copied.Job.ID)
}

// Repeated reports what the operations have done to the job that has the idempotency key of a request.
func (s *Service) Repeated(ctx context.Context, r *job.Request, id job.ID) (cancelled, deleted bool) {
	s.cfg.Table.Await(ctx)
	ops := s.index.covering(&job.Job{ID: id, CreatedAt: id.Time().UnixMilli(), Request: *r})
	if len(ops) == 0 {
		return false, false
	}
	now, err := s.cfg.Jobs.Get(ctx, id)
	found := err == nil
	if !found {
		now, found = s.cfg.Orphan(ctx, id)
	}
	if !found { // only a user's deletion does not depend on the job's state
		now.Job = &job.Job{Request: *r}
		return false, slices.ContainsFunc(ops, func(op *entry) bool {
			return op.Request.Action == DeleteUser && s.cfg.Users.Covers(op.Request, now)
		})
	}
	e := s.effectOn(now)
	return e.applyTo(now).State.Cancelled(), e.deleted
}

// hides reports whether a job is deleted, although the store may still have it.
func (s *Service) hides(now job.Snapshot) bool {
	return s.effectOn(now).deleted || s.cfg.HasTombstone(now.Job.ID)
}

// Shown returns the node's jobs for clients, without the deleted ones.
func (s *Service) Shown() Jobs { return shownJobs{s} }

type shownJobs struct{ service *Service }

func (j shownJobs) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	j.service.Await(ctx)
	now, err := j.service.cfg.Jobs.Get(ctx, id)
	if err == nil && j.service.hides(now) {
		return job.Snapshot{}, store.ErrNotFound
	}
	return now, err
}

func (j shownJobs) List(ctx context.Context, q store.Query) (store.Page, error) {
	j.service.Await(ctx)
	page, err := j.service.cfg.Jobs.List(ctx, q)
	page.Jobs = slices.DeleteFunc(page.Jobs, j.service.hides)
	return page, err
}
