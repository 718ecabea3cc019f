package operations

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// entry is an operation that is in effect. Only its cutoff changes.
type entry struct {
	Operation
	order  int64  // the record's time, which orders operations whatever their writers' clocks
	filter Filter // nil unless the request has one
	cutoff *cutoff
	// regionTags has the nodes of its region if it is limited to another region than this node's, and is otherwise nil.
	regionTags map[job.NodeTag]bool
}

func compareEntries(a, b *entry) int {
	return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.ID, b.ID))
}

// effect is what the stored operations have done to a job.
type effect struct {
	// cancelledAt and droppedAt are when they have cancelled it and dropped its webhook, in Unix ms, or 0.
	cancelledAt, droppedAt int64
	deleted                bool
}

// effectOn replays the operations on a job, in their order. One may depend on another: a deletion covers a job that an
// earlier operation has cancelled, although this node has yet to record that.
func (s *Service) effectOn(now job.Snapshot) (e effect) {
	for _, op := range s.index.covering(now.Job) {
		if op.Request.Action == DeleteUser {
			if s.cfg.Users.Covers(op.Request, now) {
				return effect{cancelledAt: op.At, droppedAt: op.At, deleted: true}
			}
			continue
		}
		at := op.cutoff.forChanges(now.Job)
		then := e.applyTo(asOf(now, at))
		if now.Job.IsRecord() || !op.selects(then) {
			continue
		}
		finished, pending := then.State.Phase().Ended(), then.Webhook.Phase() == job.WebhookPending
		switch action := op.Request.Action; {
		case action == Cancel && !finished && !hasRun(now):
			e.cancelledAt = at
		case action == DropWebhooks && pending && !s.redeliveredAfter(now.Job.ID, op):
			e.droppedAt = at
		case action == Delete && finished && !pending && now.Job.Request.BatchLine == nil:
			e.deleted = true
		}
	}
	return e
}

// hasRun reports whether a job has ended without a cancellation, so that a stored one came too late.
func hasRun(s job.Snapshot) bool { return s.State.Phase().Ended() && !s.State.Cancelled() }

// covers reports whether a job is old enough for an operation, and within its user, its job and its region.
func (op *entry) covers(j *job.Job) bool {
	r := op.Request
	return (r.User == "" || r.User == j.Request.UserID) &&
		(r.Job.IsZero() || r.Job == j.ID) &&
		op.coversOrigin(j) &&
		(r.Job == j.ID || op.cutoff.CoversJob(j.ID, j.CreatedAt)) &&
		time.Now().UnixMilli() < op.Expires
}

// coversOrigin reports whether a job was in an operation's region at its time, or was accepted there.
func (op *entry) coversOrigin(j *job.Job) bool {
	tag := j.ID.NodeTag()
	if op.regionTags != nil {
		return op.regionTags[tag]
	}
	movedBefore, isForeign := op.Foreign[tag]
	return !isForeign || j.CreatedAt < movedBefore
}

// selects reports whether a job matches the filter, whose times are nearest to the clock of the operation's writer.
func (op *entry) selects(s job.Snapshot) bool {
	if op.filter == nil {
		return true
	}
	if lag := op.At - op.cutoff.on(s.Job.ID.NodeTag()); lag != 0 {
		s.Job = new(*s.Job)
		s.Job.CreatedAt += lag
		if s.State.EndedAt != 0 {
			s.State.EndedAt += lag
		}
	}
	return op.filter.StoreQuery().Matches(s) && op.filter.Matches(s)
}

// asOf returns a job as it was at a time, in Unix ms. A webhook that is pending now counts as pending since the job's
// end.
func asOf(s job.Snapshot, at int64) job.Snapshot {
	if !s.State.Phase().Ended() || s.State.EndedAt >= at {
		attempts := slices.DeleteFunc(slices.Clone(s.State.Attempts), func(a job.Attempt) bool {
			return a.StartedAt+a.DurationMS >= at
		})
		return job.Snapshot{Job: s.Job, State: job.State{Attempts: attempts}}
	}
	if max(s.Webhook.DeliveredAt, s.Webhook.FailedAt) >= at {
		s.Webhook = job.Webhook{State: job.WebhookPending}
	}
	return s
}

// applyTo returns a job as the effect leaves it.
func (e effect) applyTo(s job.Snapshot) job.Snapshot {
	if e.cancelledAt != 0 && !s.State.Phase().Ended() {
		s.State = job.State{
			Status: job.Failed, Reason: job.ReasonCancelled, EndedAt: e.cancelledAt, Attempts: s.State.Attempts,
		}
		if s.Job.HasWebhook() {
			s.Webhook = job.Webhook{State: job.WebhookPending}
		}
	}
	if e.droppedAt != 0 && s.Webhook.Phase() == job.WebhookPending {
		s.Webhook = job.Webhook{State: job.WebhookFailed, LastError: job.Cancelled, FailedAt: e.droppedAt}
	}
	return s
}

// redeliveredAfter reports whether a client has asked for a job's webhook again since an operation.
func (s *Service) redeliveredAfter(id job.ID, op *entry) bool {
	r, found := s.cfg.Table.Get(redeliveryKind, id.String())
	return found && r.Time >= op.order
}
