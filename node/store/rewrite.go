package store

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Rewriter is an optional interface of a Store. A node needs it to redeliver a webhook with new headers or a new host.
type Rewriter interface {
	// Rewrite stores j in place of the job with its ID, as durably as Owe. Only the request's WebhookHeaders,
	// Confined, PublicOnly and the query of its WebhookURL may differ. It returns ErrStale if the job has not ended.
	Rewrite(ctx context.Context, j *job.Job) error
}
