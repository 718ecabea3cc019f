package idempotency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Claims claims idempotency keys in the shared store before their jobs are stored. It implements intake.Region.
type Claims struct {
	Shared *Shared
	// DirectTimeout is how long a direct attempt may take.
	DirectTimeout time.Duration
}

// Find returns the job that holds the request's key in the shared store, or nil.
func (c Claims) Find(ctx context.Context, r *job.Request) *intake.Remote {
	return remoteJob(c.Shared.Find(ctx, r.Key()), r)
}

// Claim claims the key for j. If another job holds the key, Claim returns that job.
func (c Claims) Claim(ctx context.Context, j *job.Job) (*intake.Remote, error) {
	h, err := c.Shared.ClaimOrFail(ctx, j.Request.Key(), j.ID, c.attempt(j))
	if errors.Is(err, results.ErrUndecided) {
		return nil, fmt.Errorf("%w: %w", intake.ErrKeyUnknown, &fault.Error{
			Kind: fault.Unavailable, Detail: "the shared idempotency store cannot check this idempotent_key now", RetryAfter: time.Second,
		})
	}
	return remoteJob(h, &j.Request), err
}

// ClaimFor implements intake.Region.
func (c Claims) ClaimFor(j *job.Job) (earlycopy.Claim, bool) {
	return c.Shared.PrepareClaim(j.Request.Key(), j.ID, c.attempt(j))
}

// attempt returns how long a claim may stay unconfirmed because its job may be discarded after a direct attempt.
func (c Claims) attempt(j *job.Job) time.Duration {
	if j.Provisional() {
		return c.DirectTimeout
	}
	return 0
}

// Stored confirms the claim of a job that is now in the local store.
func (c Claims) Stored(j *job.Job) { c.Shared.Stored(j) }

// Abandon releases the claim of a job that was not stored.
func (c Claims) Abandon(ctx context.Context, j *job.Job) {
	c.Shared.Abandon(ctx, j.Request.Key(), j.ID)
}

func remoteJob(h *results.Holder, r *job.Request) *intake.Remote {
	if h == nil {
		return nil
	}
	return &intake.Remote{
		ID: h.ID, Status: h.Status, ResultKey: h.ResultKey, Mismatch: h.Mismatch(r), Inexact: h.Inexact(r),
	}
}
