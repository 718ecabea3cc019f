package job

import (
	"bytes"
	"cmp"
)

// InheritedKey says how long a rerun holds its idempotency key beyond its own minimum retention. Its times are in
// Unix ms.
type InheritedKey struct {
	// From is when the first job was accepted. History.Key counts from then, so that a rerun does not make the next
	// run of a nightly job a duplicate.
	From int64 `cbor:"1,keyasint"`
	// Until is when the original would have freed the key.
	Until int64 `cbor:"2,keyasint,omitempty"`
}

// KeyForRerun returns what the rerun of a finished job inherits, or zero if the rerun gets no idempotency key.
func (s Snapshot) KeyForRerun() InheritedKey {
	j := s.Job
	switch {
	case !j.HasKey(), j.Request.Attached:
		return InheritedKey{} // no client knows a key of this job
	case j.Request.BatchLine != nil:
		return InheritedKey{} // the batch finds the line's first result by the key
	}
	k := InheritedKey{From: cmp.Or(j.Inherited.From, j.CreatedAt), Until: s.State.KeyUntil}
	if !s.State.KeyLapsed {
		k.Until = max(k.Until, s.State.MinExpiry())
	}
	return k
}

// HasKey reports whether the job takes its request's idempotency key. Only some reruns do not.
func (j *Job) HasKey() bool { return j.RedriveOf.IsZero() || j.InheritsKey() }

// InheritsKey reports whether the job is a rerun that takes over its original's idempotency key.
func (j *Job) InheritsKey() bool { return j.Inherited.From != 0 }

// Supersedes reports whether a new job takes its idempotency key from holder, although holder still holds it.
func (j *Job) Supersedes(holder ID) bool { return j.InheritsKey() && !j.Replaces.before(holder) }

func (id ID) before(other ID) bool { return bytes.Compare(id[:], other[:]) < 0 }
