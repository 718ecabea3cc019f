package intake

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Region is the shared idempotency store. It deduplicates keys between nodes that are not in one cluster or have lost contact
// with it. Implementations must not modify their arguments.
type Region interface {
	// Find returns the job that has the request's idempotency key, or nil if there is none.
	Find(ctx context.Context, q *job.Request) *Remote
	// Claim claims the key of a job that is about to be stored. It returns nil on success, or the job that already has the key.
	// Errors are faults. After a successful claim, or an error that wraps ErrKeyUnknown, the caller must call Stored or Abandon.
	Claim(ctx context.Context, j *job.Job) (*Remote, error)
	// ClaimFor returns the claim that Copies.CopyEarly can make for a job, or false if Claim must make it.
	ClaimFor(j *job.Job) (earlycopy.Claim, bool)
	// Stored confirms the claim after the job was stored. It does not block.
	Stored(j *job.Job)
	// Abandon releases the claim of a job that was not stored.
	Abandon(ctx context.Context, j *job.Job)
}

// Remote is a job as recorded in the shared idempotency store or on another cluster member.
type Remote struct {
	ID     job.ID
	Status job.Status
	// ResultKey is the key of the job's result in the shared store, or empty if there is none.
	ResultKey string
	// Mismatch and Inexact are Receipt.PayloadMismatch and Receipt.Inexact.
	Mismatch, Inexact bool
	// Gone is Receipt.JobGone.
	Gone bool
	// Cancelled reports that the job is known to be cancelled.
	Cancelled bool
	// SilentRegion names the region of an unfinished job if that region cannot confirm it. The job may be lost, so a
	// repeat is neither acknowledged nor accepted.
	SilentRegion string
	// Reroutable reports that SilentRegion may have discarded the job and redirected its request.
	Reroutable bool
}

// claims reports whether a job claims its idempotency key. That of an attached job is random.
func (in *Intake) claims(j *job.Job) bool {
	return in.Region != nil && j.HasKey() && !j.Request.Attached
}

// claim claims a new job's key in the shared idempotency store. If the store cannot decide,
// the job is accepted only if the peers have shown that the key is free.
func (in *Intake) claim(ctx context.Context, s Submission, j *job.Job) (*Remote, error) {
	if !in.claims(j) {
		return nil, nil //nolint:nilnil // no other job has the key
	}
	found, err := in.Region.Claim(context.WithoutCancel(ctx), j) // the job is stored even if its client has left
	if found != nil && j.Supersedes(found.ID) {
		return nil, nil //nolint:nilnil // Region.Stored replaces the entry
	}
	if !errors.Is(err, ErrKeyUnknown) {
		return found, err
	}
	if in.FindOnPeers != nil && s.peerSilent == nil {
		return nil, nil //nolint:nilnil // no peer has the key
	}
	in.Region.Abandon(ctx, j) // the claim may have arrived
	return nil, err
}

// resolveClaim confirms or releases a claim according to the result of the insert. If the store has failed or closed, the job
// may still exist after a restart, so the claim is left to expire. The claim also stays if another job on this node has the
// key, because that job shares the claim.
func (in *Intake) resolveClaim(ctx context.Context, j *job.Job, stored bool, err error) {
	switch {
	case stored && in.Reran != nil && j.InheritsKey():
		in.Reran(j)
	case !in.claims(j):
	case stored && !j.Provisional(): // for a provisional job, Keep or Void decides later
		in.Region.Stored(j)
	case stored, err == nil:
	case !errors.Is(err, store.ErrFailed) && !errors.Is(err, store.ErrClosed):
		in.Region.Abandon(ctx, j)
	}
}

// Void releases the key of a discarded DirectOnly or Reroutable job in the shared idempotency store.
func (in *Intake) Void(ctx context.Context, j *job.Job) {
	if in.claims(j) {
		in.Region.Abandon(ctx, j)
	}
}

// Keep publishes the key of a Reroutable or DirectOnly job in the shared idempotency store, once it is certain that the job stays here.
func (in *Intake) Keep(j *job.Job) {
	if in.claims(j) && j.Provisional() {
		in.Region.Stored(j)
	}
}

// findAfterRejection looks up a rejected request in the shared idempotency store. It returns the existing job if the key is
// known there, and the original rejection otherwise.
func (in *Intake) findAfterRejection(ctx context.Context, q *job.Request, rejected Receipt, why error) (Receipt, error) {
	if in.Region == nil || q.Attached {
		return rejected, why
	}
	if r := in.Region.Find(ctx, q); r != nil {
		return in.remoteDuplicate(q, r)
	}
	return rejected, why
}

// notAdmitted reports whether admission control has rejected a job, which happens before the job's key is claimed.
func notAdmitted(err error) bool {
	e, ok := errors.AsType[*fault.Error](err)
	if !ok {
		return false
	}
	hitLimit := e.Limit != nil && e.Err == nil
	return e.Kind == fault.Overloaded || hitLimit
}

// remoteDuplicate returns the receipt of a job that is not in the local store.
func (in *Intake) remoteDuplicate(q *job.Request, r *Remote) (Receipt, error) {
	if r.SilentRegion != "" {
		detail := "job " + r.ID.String() + " has this idempotent_key, and its region " + r.SilentRegion + " does not respond"
		return Receipt{}, &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: 5 * time.Second}
	}
	if r.Mismatch && in.Strict {
		return Receipt{}, mismatchFault(q, r.ID)
	}
	return Receipt{
		ID: r.ID, Status: r.Status, Duplicate: true, PayloadMismatch: r.Mismatch, Inexact: r.Inexact,
		ResultKey: r.ResultKey, Cancelled: r.Cancelled, JobGone: r.Gone,
	}, nil
}

// mismatchFault returns the fault for a request that reuses an idempotency key with a different payload.
func mismatchFault(q *job.Request, id job.ID) error {
	return fault.New(fault.Mismatch, "idempotent_key %q is taken by job %s, which has a different payload", q.KeyName, id)
}
