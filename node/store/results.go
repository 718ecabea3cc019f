package store

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// ResultKeeper is an optional interface of a Store. Such a store keeps the payload of a result that is
// job.Result.KeptWhole until it deletes the job, with or without a webhook. With any other store, a node keeps the first
// 64 KiB of a result by default.
type ResultKeeper interface {
	// CutResults deletes the payloads that webhooks have delivered, oldest job first, until their sizes add up to bytes.
	// It returns their number, once the space of all deleted results can be used again.
	CutResults(ctx context.Context, bytes int64) (int, error)
	// ResultBytes estimates the disk space that all results take. It may be slow.
	ResultBytes(ctx context.Context) (int64, error)
}

// PayloadReader is an optional interface of a Store that can read a part of a payload without loading the rest.
type PayloadReader interface {
	// ReadPayload reads at least one byte from offset into p. It returns ErrNotFound if the job has no payload that long.
	ReadPayload(ctx context.Context, id job.ID, offset int64, p []byte) (int, error)
}
