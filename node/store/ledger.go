package store

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Ledger is an outbox of ended jobs, which the node reports to an external system in batches. If the ledger is enabled, the store
// appends an entry in the same atomic write that ends a job, if job.Job.InLedger reports true. The methods also work
// when the ledger is disabled, on the entries that already exist.
//
// After its batch is flushed, a job is marked as flushed. ClearFlushed or Expire then deletes the job.
type Ledger interface {
	// Ledgered returns the number of entries appended since the store was opened. It is cheap.
	Ledgered() uint64
	// LedgerBatch returns the next batch to flush: the oldest entries in order, up to limit, which must be positive. Until
	// LedgerFlushed is called, later calls return the same batch regardless of limit, even after a crash or power loss. The batch
	// is empty if the ledger is empty.
	LedgerBatch(ctx context.Context, limit int) ([]job.LedgerEntry, error)
	// LedgerFlushed removes the current batch from the ledger. It returns ErrStale unless last is the sequence number of the
	// batch's last entry.
	LedgerFlushed(ctx context.Context, last job.Order) error
	// ClearFlushed deletes the jobs of all flushed entries without waiting for their expiry, and returns their number. A job with
	// a pending webhook delivery stays until a later call. ClearFlushed deletes in chunks. If ctx ends, the returned number counts
	// the jobs deleted so far.
	ClearFlushed(ctx context.Context) (int, error)
}
