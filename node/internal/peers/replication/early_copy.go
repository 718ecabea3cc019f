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
	c, _, _ := r.beginInsert(context.WithoutCancel(ctx), h, true, arg)
	if ticket.Leave(bulk.Copy); c == nil { // the insert reports why
		return nil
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
		in.takeEarly(id).unlock()
		r.markChanged(id)
		r.awaitDeletion(ctx, c)
	}}
}

// takeEarly returns the copy that CopyEarly has sent for a job, or nil.
func (in *inserter) takeEarly(id job.ID) *newCopy {
	value, _ := in.early.LoadAndDelete(id)
	c, _ := value.(*newCopy)
	return c
}
