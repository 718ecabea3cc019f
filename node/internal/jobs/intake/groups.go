package intake

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Groups tracks the jobs that name a group. *groups.Service implements it.
type Groups interface {
	// Prepare is called before a job with job.Request.After is stored. It may change the job.
	Prepare(ctx context.Context, j *job.Job)
	// Accepted is called once a job is stored. It reports whether it has cancelled the job.
	Accepted(ctx context.Context, j *job.Job) (cancelled bool)
}

// acceptGrouped stores a job that names a group, and reports whether the job is in the store.
func (in *Intake) acceptGrouped(ctx context.Context, s Submission, j *job.Job) (got Receipt, stored bool, err error) {
	switch {
	case in.Groups == nil:
		return got, false, fault.New(fault.Invalid,
			"group and after are not available, because this node's store does not implement store.Grouper")
	case j.Request.After != "":
		in.Groups.Prepare(ctx, j)
		got, stored, err = in.acceptDelayed(ctx, s, j, job.ParkedDueAt)
	case j.Request.Ordered():
		got, stored, err = in.acceptOrdered(ctx, s, j)
	default:
		got, stored, err = in.acceptJob(ctx, s, j)
	}
	if err == nil && !j.Request.Ordered() { // the next job need not wait for the disk sync of a cancellation
		bulk.TicketOf(ctx).Leave(bulk.Enqueue)
	}
	if stored && in.Groups.Accepted(ctx, j) {
		got.Status, got.Cancelled = job.Failed, true
	}
	return got, stored, err
}
