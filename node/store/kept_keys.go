package store

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// KeyKeeper is an optional interface of an Indexer. Without it, a job that is deleted for room frees its idempotency
// key.
type KeyKeeper interface {
	// Evict is Delete, but it leaves a KeptKey for a job that holds its idempotency key for repeats. Until that key's
	// time ends or a later job takes it, Find and Insert return a Holder with Gone set.
	Evict(ctx context.Context, ids []job.ID) error
	// KeptKeys iterates over the kept keys in ascending order of their IDs. It includes those whose time has ended.
	KeptKeys(ctx context.Context) iter.Seq2[KeptKey, error]
	// FreeKeys deletes the kept keys of the given jobs for which match returns true, and returns their IDs. The ids
	// must be distinct.
	FreeKeys(ctx context.Context, ids []job.ID, match func(KeptKey) bool) ([]job.ID, error)
}

// KeyMover is an optional interface of a KeyKeeper. Without it, the kept keys are lost with the store's disk.
type KeyMover interface {
	// KeptKey returns the kept key of a job, or ErrNotFound. Its time may have ended.
	KeptKey(ctx context.Context, id job.ID) (KeptKey, error)
	// ImportKeys adds kept keys from another store. It skips one whose idempotency key is held, or whose job is here.
	// Their IDs must be distinct.
	ImportKeys(ctx context.Context, keys []KeptKey) error
}

// KeptKey is what remains of an evicted job. It holds nothing but hashes of the request.
type KeptKey struct {
	ID          job.ID          `cbor:"-"`
	Key         job.KeyHash     `cbor:"1,keyasint"`
	Tenant      uint64          `cbor:"2,keyasint"` // job.Key.Tenant
	Until       int64           `cbor:"3,keyasint"` // job.State.KeyUntil
	Status      job.Status      `cbor:"4,keyasint"`
	Payload     job.PayloadHash `cbor:"5,keyasint"`
	Fingerprint job.PayloadHash `cbor:"6,keyasint"`
}

// NewKeptKey returns what remains of a job in the history that has its idempotency key and is evicted, or nil if
// nothing does. until is the job's State.KeyUntil.
func NewKeptKey(j *job.Job, status job.Status, until int64) *KeptKey {
	r := &j.Request
	switch {
	case until <= time.Now().UnixMilli():
		return nil
	case r.Relayed && !r.Call.IsPlain():
		return nil // a model call is repeated for its response, so the repeat would only get an error
	}
	return &KeptKey{
		ID: j.ID, Key: r.Key().Hash(), Tenant: r.Key().Tenant(), Until: until, Status: status,
		Payload: r.Payload(), Fingerprint: r.Fingerprint(),
	}
}

// Holder returns the evicted job as the holder of its key.
func (k KeptKey) Holder() Holder {
	return Holder{ID: k.ID, Payload: k.Payload, Fingerprint: k.Fingerprint, OnlyRepeats: true, Gone: k.Status}
}
