package replication

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// CopyEarly implements intake.Copies.
func (r *Replicator) CopyEarly(ctx context.Context, s *job.Snapshot, claim earlycopy.Claim) *earlycopy.Copy {
	in, ticket, id := &r.inserter, bulk.TicketOf(ctx), s.Job.ID
	var arg []byte
	if claim.Key != "" {
		arg, _ = json.Marshal([]string{claim.Key, claim.Value, strconv.FormatInt(claim.TTL.Milliseconds(), 10), claim.Marker}) // cannot fail
	}
	cannotClaim := arg != nil && (r.shared == nil || in.claimsApart.Load())
	if !isCopied(s.Job) || cannotClaim || ticket.Enter(bulk.Copy) != nil {
		return nil
	}
	h := store.Handed{Job: s.Job, State: s.State}
	c, _, _ := r.beginInsert(context.WithoutCancel(ctx), h, r.shared != nil, arg)
	if ticket.Leave(bulk.Copy); c == nil { // the insert reports why
		return nil
	}
	if !c.decides { // the insert waits for the holder, and only as long as for a single job
		in.early.Store(id, c)
		return &earlycopy.Copy{Delete: func() {
			c.await()
			r.dropEarly(ctx, id)
		}}
	}
	if c.await(); c.outcome == outcomeUnclaimed || c.outcome == outcomeApart {
		in.claimsApart.CompareAndSwap(false, c.outcome == outcomeApart)
		c.unlock()
		return nil
	}
	claimed := arg != nil && c.outcome == OutcomeOK
	if claimed {
		claim.Granted()
	}
	in.early.Store(id, c)
	return &earlycopy.Copy{Claimed: claimed, Duplicate: !c.duplicate.IsZero(), Delete: func() {
		if claimed { // otherwise the job may be the duplicate of one that has the claim
			r.withdraw(c, h)
		}
		r.dropEarly(ctx, id)
	}}
}

// dropEarly deletes the copy that CopyEarly has sent for a job that is not stored. The reply must have arrived.
func (r *Replicator) dropEarly(ctx context.Context, id job.ID) {
	c := r.inserter.takeEarly(id)
	c.unlock()
	r.markChanged(id)
	r.awaitDeletion(ctx, c)
}

// takeEarly returns the copy that CopyEarly has sent for a job, or nil.
func (in *inserter) takeEarly(id job.ID) *newCopy {
	value, _ := in.early.LoadAndDelete(id)
	c, _ := value.(*newCopy)
	return c
}
