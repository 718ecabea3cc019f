package store

import (
	"context"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Orderer is an optional interface of a Store that indexes jobs by their order key. A node whose store does not implement it rejects
// such jobs. The node decides when each may start, and parks the others with InsertDelayed at job.ParkedDueAt.
//
// The index has an entry for each job with an order key that has not ended, even while it runs or is offered to a peer. Every insert,
// Adopt, Finish and Forget updates the index in the same write. Finish is then as durable as an Insert with the durability Default,
// or with Sync if the job has OrderSync.
type Orderer interface {
	Delayer
	// Ordered returns the first limit entries of an order key whose Seq is at least from, sorted by Seq and then by ID.
	Ordered(ctx context.Context, key job.OrderHash, from uint64, limit int) ([]OrderEntry, error)
	// AllOrdered iterates over the index, one order key at a time, each in order.
	AllOrdered(ctx context.Context) iter.Seq2[OrderEntry, error]
	// Reschedule makes a parked job an ordinary delayed job that is due at dueAt. It returns ErrStale if the job is not parked.
	Reschedule(ctx context.Context, id job.ID, dueAt int64) error
	// DropOrdered deletes an entry whose job is corrupt, or was ended by a release without order keys. It returns ErrStale if the
	// job is unfinished.
	DropOrdered(ctx context.Context, e OrderEntry) error
}

// OrderEntry is an unfinished job in the index of order keys.
type OrderEntry struct {
	Key          job.OrderHash
	Seq          uint64 // job.Job.OrderSeq
	ID           job.ID
	ExecuteAfter int64 // as in the job's request
}

// OrderEntryOf returns the entry of a job that has an order key.
func OrderEntryOf(j *job.Job) OrderEntry {
	return OrderEntry{Key: j.Request.OrderHash(), Seq: j.OrderSeq, ID: j.ID, ExecuteAfter: j.Request.ExecuteAfter}
}
