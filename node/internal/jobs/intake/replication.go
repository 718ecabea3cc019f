package intake

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Copies has the copies that a replicated store keeps of its jobs. Its errors are faults or store.ErrNotFound.
type Copies interface {
	// Get returns a job that the store has reported as the Holder of a key, although the job is not on this node.
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Confirm returns an error unless the job has a copy.
	Confirm(ctx context.Context, id job.ID) error
	// CopyEarly writes a claim and a job's copy, or neither. Unless it returns nil, the caller must insert the job or
	// call Discard.
	CopyEarly(ctx context.Context, s *job.Snapshot, claim earlycopy.Claim) *earlycopy.Copy
	// DemandCopy returns a context in which the store's insert fails without a copy, at any durability.
	DemandCopy(ctx context.Context) context.Context
}

// submitReplicated is Submit for a client that demands a copy. A duplicate must have one too, because its job may have been
// accepted at a lower durability.
func (in *Intake) submitReplicated(ctx context.Context, s Submission) (Receipt, error) {
	switch {
	case in.Copies == nil:
		return Receipt{}, fault.New(fault.Invalid, `the durability "replicated" needs AQUIFER_REPLICATION, which is off on this node`)
	case s.Request.Attached:
		return Receipt{}, fault.New(fault.Invalid, `the durability "replicated" needs an Idempotency-Key on a route`)
	}
	got, err := in.submit(ctx, s)
	if err != nil || !got.Duplicate {
		return got, err
	}
	err = in.Copies.Confirm(ctx, got.ID)
	switch {
	case err == nil:
		got.Durability = store.Replicated
	case !got.endedElsewhere: // such a job has run, and this region may never see a copy of it
		return Receipt{}, err
	}
	return got, nil
}
