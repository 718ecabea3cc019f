package intake

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// duplicate returns the receipt of the job that already has the key. If that job is being removed right now, duplicate returns
// a fault that asks the client to retry once the key is free.
func (in *Intake) duplicate(ctx context.Context, r *job.Request, h store.Holder) (Receipt, error) {
	inexact := h.Payload != r.Payload()
	if h.Gone != "" {
		gone := &Remote{ID: h.ID, Status: h.Gone, Mismatch: !r.Repeats(h.Hashes()), Inexact: inexact, Gone: true}
		return in.remoteDuplicate(r, gone)
	}
	s, err := in.Store.Get(ctx, h.ID)
	if errors.Is(err, store.ErrNotFound) && in.Copies != nil {
		s, err = in.Copies.Get(ctx, h.ID)
	}
	if errors.Is(err, store.ErrNotFound) {
		return Receipt{}, beingDeleted()
	}
	if err != nil {
		return Receipt{}, storeFault(err)
	}
	mismatch := inexact && !r.SameJob(&s.Job.Request)
	if mismatch && in.Strict {
		return Receipt{}, mismatchFault(r, h.ID)
	}
	undecided := s.Job.Tentative(s.State) && !s.State.Phase().Ended()
	if undecided || s.Job.Voided(s.State) { // the job may be discarded, so do not return its ID
		return Receipt{}, &fault.Error{
			Kind: fault.Unavailable, Detail: "the job with this idempotent_key has a direct attempt in progress", RetryAfter: time.Second,
		}
	}
	return Receipt{
		ID: h.ID, Status: s.State.Phase(), Duplicate: true, PayloadMismatch: mismatch, Inexact: inexact,
		Cancelled: s.State.Cancelled(),
	}, nil
}

func beingDeleted() error {
	const detail = "the job with this idempotent_key is being deleted"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
}

// afterOperations corrects the receipt of a duplicate whose node has yet to apply a stored cancellation or deletion. A
// client would otherwise wait for a job that never runs.
func (in *Intake) afterOperations(ctx context.Context, r *job.Request, got Receipt) (Receipt, error) {
	if in.Repeated == nil {
		return got, nil
	}
	cancelled, deleted := in.Repeated(ctx, r, got.ID)
	switch {
	case deleted:
		return Receipt{}, beingDeleted()
	case cancelled:
		got.Status, got.Cancelled = job.Failed, true
	}
	return got, nil
}
