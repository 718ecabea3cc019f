package store

import "context"

// OwnerRecord says which user has an object at a provider, for isolate_users. Its key and value are opaque to the store.
type OwnerRecord struct{ Key, Value []byte }

// OwnerRecords is an optional interface of a Store that keeps such records, including those of Finish.Owners. They do not expire with
// any job. Without it, a node keeps them only in memory.
type OwnerRecords interface {
	// WriteOwners sets records atomically, and deletes those whose value is nil. The write survives a process crash.
	WriteOwners(ctx context.Context, records []OwnerRecord) error
	// ReadOwners returns the first limit records whose keys are not less than from, in order. from is not empty.
	ReadOwners(ctx context.Context, from []byte, limit int) ([]OwnerRecord, error)
}
