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
	copier, copies := in.Copies.(earlycopy.Copier)
	if claimer, ok := in.Region.(earlycopy.Claimer); ok && copies && in.claims(j) {
		if claim, ok := claimer.ClaimFor(j); ok {
			early = copier.CopyEarly(ctx, held, claim)
		}
	}
	if early == nil || !early.Claimed {
		if found, err = in.claim(ctx, s, j); found != nil || err != nil {
			early.Discard()
			return found, err
		}
	}
	if early == nil && copies && ticket != nil {
		early = copier.CopyEarly(ctx, held, earlycopy.Claim{})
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
