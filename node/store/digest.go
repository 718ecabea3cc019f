package store

import (
	"context"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Indexer is an optional interface of a Store that has a digest of each ended job, and applies job.Snapshot.KeyHold.
// Only with such a store does a node keep jobs beyond their minimum retention.
//
// Such a store inserts a rerun in one write with State.RedrivenAs of its original. The rerun takes the idempotency key
// if job.Job.HasKey says so, unless Holder.Excludes it.
type Indexer interface {
	Deleter
	// Digests iterates over the ended jobs that have not expired, in ascending order of their IDs. It reads no job.
	Digests(ctx context.Context) iter.Seq2[Digest, error]
	// DiskBytes estimates the disk space that the jobs from first to last take, or returns -1 if the store compresses nothing.
	DiskBytes(ctx context.Context, first, last job.ID) (int64, error)
	// Reclaim returns once the space of the deleted jobs from first to last can be used again.
	Reclaim(ctx context.Context, first, last job.ID) error
}

// Digest describes an ended job. Its times are in Unix ms.
type Digest struct {
	ID                            job.ID
	EndedAt, MinExpiry, ExpiresAt int64
	// KeyUntil is when the job's idempotency key is free, unless its webhook is pending. It is 0 for a job without a key.
	KeyUntil int64
	Tenant   uint64 // job.Key.Tenant
	Key      uint64 // job.KeyHash.Prefix
	Bytes    int64  // the job's size before compression
	Status   job.Status
	Webhook  job.WebhookState
	IsRecord bool   // job.Job.IsRecord
	Attached bool   // job.Request.Attached
	Internal bool   // job.Job.InLedger is false, as for the jobs of a batch
	Redriven bool   // job.State.RedrivenAs is set
	Cleaned  bool   // CredentialRemover has processed the job
	Route    uint32 // a hash of job.Request.Route
}

// KeptAsFailed reports whether the job has the retention of a failed one, as after a failed or rejected webhook.
func (d Digest) KeptAsFailed() bool { return d.Status == job.Failed || d.Webhook.Owable() }

// Hints are conditions that the caller of List checks itself. A store may use them to skip jobs. The zero value skips none.
type Hints struct {
	MinStatus, MaxStatus int    // bounds of job.State.LatestStatus; 0 for none
	Reason, KeyPrefix    string // prefixes of the failure reason and of the idempotency key
	Since, Until         int64  // bounds of the time at which the job got its status, in Unix ms; 0 for none
	OrderKey             string
	Group                string // that of job.Request.Group or of job.Request.After
	Receiver             string // the host of the webhook URL
	Redrivable           bool   // only ended jobs without State.RedrivenAs
	Unsuccessful         bool   // only jobs that have failed, or have completed without a 2xx
}
