package intake

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// prepareInsert makes the round trips that precede an admitted job's insert, and then waits for the earlier jobs of its bulk request.
// Unless it returns an error or the job that has the idempotency key, the caller must insert the job.
func (in *Intake) prepareInsert(ctx context.Context, s Submission, held *job.Snapshot) (found *Remote, err error) {
	j, ticket := held.Job, bulk.TicketOf(ctx)
	ticket.Leave(bulk.Admit)
	var early *earlycopy.Copy
	if in.Copies != nil && in.claims(j) && s.rerun == nil { // a rerun's key is rarely free
		if claim, ok := in.Region.ClaimFor(j); ok {
			early = in.Copies.CopyEarly(ctx, held, claim)
		}
	}
	if early == nil || !early.Claimed {
		if found, err = in.claim(ctx, s, j); found != nil || err != nil {
			early.Discard()
			return found, err
		}
	}
	if early == nil && in.Copies != nil && ticket != nil {
		early = in.Copies.CopyEarly(ctx, held, earlycopy.Claim{})
	}
	if early == nil || !early.Duplicate { // duplicates read their originals together
		if err := ticket.Enter(bulk.Store); err != nil {
			early.Discard()
			ticket.End(true)
			in.Void(ctx, j)
			return nil, err
		}
	}
	return nil, nil //nolint:nilnil // no other job has the key
}
