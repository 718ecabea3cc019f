package keylookup

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Found describes the job that has an idempotency key.
type Found struct {
	ID        [16]byte        `json:"id"`
	Status    job.Status      `json:"status"`
	Payload   job.PayloadHash `json:"payload"`
	Cancelled bool            `json:"cancelled,omitempty"`
}

// Describe returns nil for the zero Snapshot, and for a job that may still free its key.
func Describe(s job.Snapshot) *Found {
	if s.Job == nil || mayFreeKey(&s) {
		return nil
	}
	return &Found{ID: s.Job.ID, Status: s.State.Phase(), Payload: s.Job.Request.Payload(), Cancelled: s.State.Cancelled()}
}

// For returns the job as the duplicate of a request. f may be nil.
func (f *Found) For(r *job.Request) *intake.Remote {
	if f == nil {
		return nil
	}
	return &intake.Remote{ID: f.ID, Status: f.Status, Mismatch: f.Payload != r.Payload(), Cancelled: f.Cancelled}
}

// OnPeers returns the job of a key that a peer has, or nil.
func (s *Service) OnPeers(ctx context.Context, key job.Key) *Found {
	l := lookup{key: key, tenant: tenantOf(key), deadline: time.Now().Add(lookupTimeout)}
	return s.ask(ctx, l, s.members().peers).job
}
