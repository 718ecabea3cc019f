package keylookup

import (
	"bytes"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Found describes the job that has an idempotency key.
type Found struct {
	ID        [16]byte        `json:"id"`
	Status    job.Status      `json:"status"`
	Payload   job.PayloadHash `json:"payload"`
	Cancelled bool            `json:"cancelled,omitempty"`
	// Fingerprint is zero from v0.13.0, so only an exact repeat is the same job.
	Fingerprint job.PayloadHash `json:"fingerprint,omitzero"`
	// Gone means that only the job's idempotency key remains.
	Gone bool `json:"gone,omitempty"`
	// OnlyRepeats is store.Holder.OnlyRepeats.
	OnlyRepeats bool `json:"only_repeats,omitempty"`
	// Rerun is job.Job.InheritsKey.
	Rerun bool `json:"rerun,omitempty"`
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
	return describe(s, hold == job.KeyHeldForRepeats)
}

func describe(s job.Snapshot, onlyRepeats bool) *Found {
	return &Found{
		ID: s.Job.ID, Status: s.State.Phase(), Payload: s.Job.Request.Payload(), Cancelled: s.State.Cancelled(),
		Fingerprint: s.Job.Request.Fingerprint(), OnlyRepeats: onlyRepeats, Rerun: s.Job.InheritsKey(),
	}
}

// outranks reports whether f has the key, if another peer has reported other. other may be nil.
func (f *Found) outranks(other *Found) bool {
	switch {
	case other == nil:
		return true
	case f.ID != other.ID && (f.Rerun || other.Rerun):
		return bytes.Compare(f.ID[:], other.ID[:]) > 0 // a peer may still have a copy of the original
	}
	return f.Status.Ended() // a job that is being handed off has two copies
}

// DescribeGone is Describe for a holder whose job was evicted.
func DescribeGone(h store.Holder) *Found {
	return &Found{
		ID: h.ID, Status: h.Gone, Payload: h.Payload, Fingerprint: h.Fingerprint, OnlyRepeats: true, Gone: true,
	}
}

// Blocks reports whether a request with the job's key is its duplicate. repeats is the request's Repeats. f may be nil.
func (f *Found) Blocks(repeats func(job.Hashes) bool) bool {
	return f != nil && (!f.OnlyRepeats || repeats(f.hashes()))
}

func (f *Found) hashes() job.Hashes {
	return job.Hashes{Payload: f.Payload, Fingerprint: f.Fingerprint}
}

// For returns the job as the duplicate of a request, or nil if it is none. f may be nil.
func (f *Found) For(r *job.Request) *intake.Remote {
	if !f.Blocks(r.Repeats) {
		return nil
	}
	return &intake.Remote{
		ID: f.ID, Status: f.Status, Mismatch: !r.Repeats(f.hashes()), Inexact: f.Payload != r.Payload(),
		Cancelled: f.Cancelled, Gone: f.Gone,
	}
}

// OnPeers returns the job on a peer of which a request with a key and the given hashes is a duplicate, or nil.
func (s *Service) OnPeers(ctx context.Context, key job.Key, request job.Hashes) *Found {
	return s.ask(ctx, newLookup(key, request.Same), s.members().peers).job
}
