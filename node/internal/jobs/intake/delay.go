package intake

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// acceptDelayed stores a job that is not due yet, and reports whether the job is in the store. The job does not join its tenant
// queue, so the target's backlog limit does not apply.
func (in *Intake) acceptDelayed(ctx context.Context, s Submission, j *job.Job, dueAt int64) (_ Receipt, stored bool, err error) {
	if in.Delayer == nil {
		return Receipt{}, false, fault.New(fault.Invalid, "execute_after and delay_ms are not available with this node's store")
	}
	if err := in.Admission.AdmitUser(s.Request); err != nil {
		return Receipt{}, false, err
	}
	held := &job.Snapshot{Job: j, State: job.State{DueAt: dueAt}}
	if r, err := in.prepareInsert(ctx, s, held); err != nil {
		return Receipt{}, false, err
	} else if r != nil {
		got, err := in.remoteDuplicate(s.Request, r)
		return got, false, err
	}
	in.Delayed.Add(1) // before the write, because the scheduler may uncount the job as soon as it is stored
	done, stored, err := in.insertUnique(ctx, held, s)
	in.resolveClaim(ctx, j, stored, err)
	if stored {
		in.Wake(time.UnixMilli(min(dueAt, j.Deadline)))
	} else {
		in.Delayed.Add(-1)
	}
	switch {
	case err != nil:
		return Receipt{}, stored, in.full.toFault(err)
	case done.Holder != nil:
		got, err := in.duplicate(ctx, s.Request, *done.Holder)
		return got, false, err
	}
	in.full.reset()
	return Receipt{ID: j.ID, Status: job.Queued, Durability: done.Durability, RedriveOf: j.RedriveOf}, true, nil
}
