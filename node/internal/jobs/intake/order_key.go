package intake

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// acceptOrdered stores a job at the end of its order key, and reports whether the job is in the store.
func (in *Intake) acceptOrdered(ctx context.Context, s Submission, j *job.Job) (_ Receipt, stored bool, _ error) {
	if in.ReserveOrder == nil {
		return Receipt{}, false, fault.New(fault.Invalid, "order_key is not available, because this node's store does not implement store.Orderer")
	}
	j.OrderSync = s.Durability == store.Sync
	parked, done, err := in.ReserveOrder(ctx, j)
	if err != nil {
		return Receipt{}, false, err
	}
	defer func() { done(stored) }()
	if j.OrderHeld {
		s.peerSilent = nil // the node looks up the idempotency key again before the job starts
	} else if s.peerSilent != nil && !in.canAskValkey() {
		return Receipt{}, false, s.peerSilent
	}
	if parked {
		return in.acceptDelayed(ctx, s, j, job.ParkedDueAt)
	}
	return in.acceptJob(ctx, s, j)
}
