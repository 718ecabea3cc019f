package job

import (
	"crypto/sha256"
	"encoding/hex"
)

// LedgerEntry is the record of a finished job that a node exports to external systems.
type LedgerEntry struct {
	// Sequence is unique within a store and higher for a job that ended later. The numbers have gaps.
	Sequence Order `cbor:"-"`
	ID       ID    `cbor:"1,keyasint"`
	// KeyHash is Key.WireHash of the job.
	KeyHash string `cbor:"2,keyasint"`
	// UserHash is the SHA-256 of the user ID in lower-case hexadecimal. It is empty for a shared key, which belongs to no user.
	UserHash   string `cbor:"3,keyasint,omitempty"`
	Status     Status `cbor:"4,keyasint"` // Completed or Failed
	RecordedAt int64  `cbor:"5,keyasint"` // when the job ended, in Unix ms
	// Rerun is set if the job was a redrive that did not take over the idempotency key.
	Rerun bool `cbor:"6,keyasint,omitzero"`
	// Payload is Request.Payload of the job in lower-case hexadecimal.
	Payload string `cbor:"7,keyasint,omitempty"`
}

// NewLedgerEntry returns the ledger entry for job j, which has ended in state s.
func NewLedgerEntry(j *Job, s State, sequence Order) LedgerEntry {
	key, payload := j.Request.Key(), j.Request.Payload()
	e := LedgerEntry{
		Sequence: sequence, ID: j.ID, KeyHash: key.WireHash(), Status: s.Status, RecordedAt: s.EndedAt,
		Rerun: !j.HasKey(), Payload: hex.EncodeToString(payload[:]),
	}
	if key.Scope == ScopeUser {
		sum := sha256.Sum256([]byte(key.UserID))
		e.UserHash = hex.EncodeToString(sum[:])
	}
	return e
}
