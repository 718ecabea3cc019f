package keylookup

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Found describes the job that has an idempotency key.
type Found struct {
	ID        [16]byte        `json:"id"`
	Status    job.Status      `json:"status"`
	Payload   job.PayloadHash `json:"payload"`
	Cancelled bool            `json:"cancelled,omitempty"`
	// OnlyRepeats is store.Holder.OnlyRepeats.
	OnlyRepeats bool `json:"only_repeats,omitempty"`
}

// Describe returns nil for the zero Snapshot, and for a job that has freed its key or may still do so.
func Describe(s job.Snapshot) *Found {
	if s.Job == nil || mayFreeKey(&s) {
		return nil
	}
	hold := s.KeyHold(time.Now().UnixMilli())
	if hold == job.KeyFree {
		return nil
	}
	return &Found{
		ID: s.Job.ID, Status: s.State.Phase(), Payload: s.Job.Request.Payload(), Cancelled: s.State.Cancelled(),
		OnlyRepeats: hold == job.KeyHeldForRepeats,
	}
}

// Blocks reports whether a request with the job's key and the given payload is its duplicate. f may be nil.
func (f *Found) Blocks(payload job.PayloadHash) bool {
	return f != nil && (!f.OnlyRepeats || f.Payload == payload)
}

// For returns the job as the duplicate of a request, or nil if it is none. f may be nil.
func (f *Found) For(r *job.Request) *intake.Remote {
	if f == nil || !f.Blocks(r.Payload()) {
		return nil
	}
	return &intake.Remote{ID: f.ID, Status: f.Status, Mismatch: f.Payload != r.Payload(), Cancelled: f.Cancelled}
}

// OnPeers returns the job on a peer of which a request with a key and a payload is a duplicate, or nil.
func (s *Service) OnPeers(ctx context.Context, key job.Key, payload job.PayloadHash) *Found {
	return s.ask(ctx, newLookup(key, func() job.PayloadHash { return payload }), s.members().peers).job
}
